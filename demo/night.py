"""Starts a short game night in your group, without waiting for a full hour."""

from contextlib import suppress
from typing import Final

from demo.friends import read_game
from engine.game.model import ChatLocation
from engine.service.core.context import Services
from engine.service.play.game_nights import start_unscheduled_night
from testbed.fake_telegram import Chat
from testbed.waiting import wait_until

_MINUTES: Final = 6


async def start_short_night(services: Services, chat: Chat) -> str:
    """End the running round in your name, and start the night. Return a toast, if any."""

    async def has_ended() -> bool:
        return (await read_game(services, chat))[1] is None

    room, round_ = await read_game(services, chat)
    if room is not None and room.is_paused:
        return "Resume the game first."
    if round_ is not None and round_.night_id is not None:
        return "Game night is already on."
    if round_ is not None:
        await chat.send(chat.owner, "/endgame")
        with suppress(AssertionError):  # behind a flood, the round becomes the night's first
            await wait_until(has_ended, "the round has ended", timeout_ms=3_000)
    location = ChatLocation(chat.id, title=chat.title)
    await start_unscheduled_night(services, location, _MINUTES * 60_000)
    return ""
