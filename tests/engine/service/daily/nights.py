"""Helpers for playing game nights."""

import asyncio

from engine.game.messages import RoundOver
from engine.game.model import Account
from engine.game.nights import EVERY_DAY, NightTime
from engine.service.core.directory import read_open_round
from engine.service.play.game_nights import end_due_breaks, find_due_nights, start_night
from testbed.room import Room, score_all

FRIDAYS = NightTime(4, 20).encode()
NIGHTLY = NightTime(EVERY_DAY, 20).encode()


async def run_nights(room: Room) -> bool:
    """Let three workers handle due nights and breaks. Return whether a night has a round."""
    services = room.services
    chat_ids = await find_due_nights(services, 9)
    await asyncio.gather(*(start_night(services, chat_id) for chat_id in chat_ids * 3))
    await asyncio.gather(*(end_due_breaks(services) for _ in range(3)))
    round_ = await read_open_round(services, room.location)
    return round_ is not None and round_.is_game_night


async def win(room: Room, winner: Account, *losers: Account) -> RoundOver:
    for loser in losers:
        await room.post(await room.wrong(), loser)
    await room.post(await room.secret(), winner)
    await score_all(room.services)
    return (await room.messages(RoundOver))[-1]
