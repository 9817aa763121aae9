"""Sends a scheduled message to another topic, if its own topic is closed or deleted."""

from engine.game.messages import (
    BoardUpdate,
    Digest,
    Message,
    Messages,
    NightCall,
    NightOver,
    NightWithoutTopic,
    RoundOver,
)
from engine.game.model import Room
from engine.service.core import addresses
from engine.service.core.context import Services
from engine.service.core.work import unit_of_work
from engine.service.play.nights.starting import move_night
from engine.store import outbox


async def redirect(services: Services, refused: Room, messages: Messages) -> None:
    """Redirect the scheduled messages among those that a topic has refused. Idempotent."""
    if not refused.has_topics:
        return
    for message in messages:
        if _opens_night(message.content):
            await addresses.record_refusal(services, refused)
            await move_night(services, refused)
        elif content := _adapt(message.content):
            await addresses.record_refusal(services, refused)
            async with unit_of_work(services) as work:
                await outbox.delete_messages(work.sql, [message.id])
                if room := await addresses.find_room(work, refused.chat_id, thread_id=None):
                    work.send(room, content)


def _opens_night(content: Message) -> bool:
    return isinstance(content, NightCall) or content == BoardUpdate(opens_game_night=True)


def _adapt(content: Message) -> Message | None:
    """Return the part of a message that makes sense in another topic, if any."""
    match content:
        case Digest() | NightOver() | NightWithoutTopic():
            return content
        case RoundOver(tonight=tonight) if tonight and tonight.is_over:
            return NightOver(tonight, content.next_night)
    return None
