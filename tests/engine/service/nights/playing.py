"""Helpers for playing game nights."""

import asyncio

from engine.game.messages import NightOver, NightView, RoundOver
from engine.game.model import Account
from engine.game.nights import EVERY_DAY, NightTime
from engine.service.core.directory import read_open_round
from engine.service.play.nights.starting import find_due_schedules, start_scheduled
from engine.service.play.nights.timer import run_due_nights
from engine.service.play.rounds import end_due_rounds
from testbed.room import Room, score_all

FRIDAYS = NightTime(4, 20).encode()
NIGHTLY = NightTime(EVERY_DAY, 20).encode()


async def run_nights(room: Room) -> bool:
    """Let three workers handle due nights and breaks. Return whether a night has a round."""
    services = room.services
    chat_ids = await find_due_schedules(services, 9)
    await asyncio.gather(*(start_scheduled(services, chat_id) for chat_id in chat_ids * 3))
    await asyncio.gather(*(run_due_nights(services) for _ in range(3)))
    round_ = await read_open_round(services, room.location)
    return round_ is not None and round_.night_id is not None


async def win(room: Room, winner: Account, *losers: Account) -> RoundOver:
    for loser in losers:
        await room.post(await room.wrong(), loser)
    await room.post(await room.secret(), winner)
    await score_all(room.services)
    return (await room.messages(RoundOver))[-1]


async def stop_night(room: Room) -> None:
    """Stop the running round, and then the night."""
    await room.post("/endgame")
    await room.post("/endgame")


async def finish_night(room: Room) -> NightView:
    """Run the timers after the end of a night, and return what its last message says."""
    await end_due_rounds(room.services)
    for _ in range(2):  # a break that was due comes first
        await run_due_nights(room.services)
    views = [each.tonight for each in await room.messages(RoundOver | NightOver)]
    return [view for view in views if view and view.is_over][-1]


def list_table(tonight: NightView | None) -> list[tuple[int, str, int]]:
    assert tonight
    return [(row.place, row.name, row.wins) for row in tonight.table]
