"""An admin can keep the game in one topic of a forum."""

from engine.game.messages import AdminAction, Message, Reason, Refusal
from engine.game.model import ChatLocation, Room
from engine.service.core.context import Outcome, Services
from engine.service.core.requests import Request, run_room_command
from engine.store.rooms import find_only_thread, save_only_thread
from engine.store.statements import Connection


def refuse_topic(location: ChatLocation, only_thread: int | None) -> Refusal | None:
    """Return a refusal if people can play only in another topic."""
    if not location.has_topics or only_thread in {None, location.thread}:
        return None
    return Refusal(Reason.OTHER_TOPIC, thread=only_thread or 0)


async def find_topic_refusal(services: Services, location: ChatLocation) -> Refusal | None:
    if not location.has_topics:
        return None
    async with services.database.reading() as sql:
        return refuse_topic(location, await find_only_thread(sql, location.chat_ref))


async def restrict_to_topic(services: Services, request: Request) -> Outcome | Refusal:
    """Restrict the game to this topic. A second request here allows it in all topics again."""

    async def change(sql: Connection, room: Room, _now_ms: int) -> Message:
        if not request.location.has_topics:
            return Refusal(Reason.NO_TOPICS)
        if room.only_thread == room.thread:
            await save_only_thread(sql, room.chat, None)
            return AdminAction("topics_opened", request.name, account_ref=request.account_ref)
        await save_only_thread(sql, room.chat, room.thread)
        return AdminAction("topic_chosen", request.name, account_ref=request.account_ref)

    return await run_room_command(services, request, change)
