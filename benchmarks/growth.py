"""Board, Mini App and reveal latency for a round with 300,000 guesses versus 100.

Covers the service, database and queue, but not Telegram or the browser.
"""

from __future__ import annotations

import random
import time
from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import aclosing
from dataclasses import dataclass
from itertools import islice
from typing import Final

import uvloop
from sqlalchemy import text

from benchmarks.figure import Figure, compare
from benchmarks.processes import DATABASES, open_installation
from bot.runtime.logs import configure_logs
from bot.runtime.startup import open_services
from bot.settings import load_settings
from bot.web.miniapp.feed import RoomFeed
from engine.game.messages import RoundOver
from engine.game.model import Round
from engine.game.request_id import RequestId
from engine.game.rules import count_points
from engine.ids import JOB, PLAYER, JobId, PlayerId
from engine.service.core.context import Services
from engine.service.play.miniapp_views import read_room_view
from engine.service.play.views import read_profile
from engine.store import guesses, rounds as round_store
from engine.store.statements import insert_new
from engine.store.tables import outbox, players
from testbed.installation import Installation
from testbed.room import ANA, Room, score_all, unsent

_FEW_GUESSES: Final = 100
_MORE_GUESSES: Final = 2_000
"""Enough guesses to fill every list. Costs must not grow beyond this point."""
_FEW_PLAYERS: Final = 4
_WRITE_BATCH_SIZE: Final = 5_000
_RUNS: Final = 21


@dataclass(frozen=True, slots=True)
class _PlayedRound:
    """An open round with guesses. ``player`` is Ana, who made her share of them."""

    room: Room
    round: Round
    player: PlayerId

    async def show_board(self) -> None:
        await self.room.post("/board")
        await self.room.board()

    async def show_profile(self) -> None:
        await read_profile(self.room.services, self.room.location, ANA)

    async def open_miniapp(self) -> None:
        async def has_departed() -> bool:
            return False

        feed = RoomFeed(self.room.services)
        async with aclosing(feed.watch(self.round.room, self.player, has_departed)) as events:
            await anext(events)

    async def update_miniapp(self) -> None:
        await read_room_view(self.room.services, self.round.room)

    async def crack_code(self) -> None:
        services = self.room.services
        await self.room.post(await self.room.secret())
        await score_all(services)
        (reveal,) = await unsent(services)
        assert isinstance(reveal.content, RoundOver)

    async def reset(self) -> None:
        """Open the round again, and delete its messages."""
        async with self.room.services.database.transaction() as sql:
            await round_store.update(sql, self.round.id, over_ms=None, winner=None)
            await sql.execute(outbox.delete())


_STEPS: Final[dict[str, Callable[[_PlayedRound], Awaitable[None]]]] = {
    "/board": _PlayedRound.show_board,
    "/me": _PlayedRound.show_profile,
    "Mini App launch": _PlayedRound.open_miniapp,
    "Mini App update": _PlayedRound.update_miniapp,
    "round ends": _PlayedRound.crack_code,
}


def measure(*, is_quick: bool) -> Iterator[Figure]:
    configure_logs("warning", "console")
    for database in DATABASES:
        with open_installation(database, is_durable=False) as installation:
            yield from uvloop.run(_play(installation, database, 20_000 if is_quick else 300_000))


async def _play(installation: Installation, database: str, count: int) -> list[Figure]:
    async with open_services(
        load_settings(), installation.valkey.url, installation.database_url, is_migrating=True
    ) as services:
        many = await _create_players(services, count // 10)
        few = many[:_FEW_PLAYERS]
        short = await _fill_round(Room(services, -1), _FEW_GUESSES, few)
        longer = [
            await _fill_round(Room(services, -2), _MORE_GUESSES, few),
            await _fill_round(Room(services, -3), count, few),
            await _fill_round(Room(services, -4), count, many),
        ]
        if services.database.is_postgresql:  # autovacuum would do this within a minute
            async with services.database.autocommit() as sql:
                await sql.execute(text("ANALYZE"))
        figures = []
        for name, step in _STEPS.items():
            times_ms = await _time_in_turn(step, [short, *longer])
            for long in longer:
                size = f"{long.round.guess_count:,} guesses by {long.round.player_count:,}"
                what = f"{database}: {name}, {size}"
                figures.append(compare(what, "ms", times_ms[long], "100 by 4", times_ms[short]))
    return figures


async def _time_in_turn(
    step: Callable[[_PlayedRound], Awaitable[None]], rounds: list[_PlayedRound]
) -> dict[_PlayedRound, list[float]]:
    times_ms = defaultdict(list)
    for played in rounds * _RUNS:
        began_at = time.perf_counter()
        await step(played)
        times_ms[played].append((time.perf_counter() - began_at) * 1_000)
        await played.reset()
    return times_ms


async def _create_players(services: Services, count: int) -> list[PlayerId]:
    """Create players. The first has Ana's account."""
    ids = [PlayerId(services.ids.mint(PLAYER)) for _ in range(count)]
    numbered = enumerate(ids, start=ANA.account_ref)
    rows = [{"id": id_, "account_ref": number, "name": ANA.name} for number, id_ in numbered]
    async with services.database.transaction() as sql:
        await insert_new(sql, players, rows)
    return ids


async def _fill_round(room: Room, count: int, guessers: Sequence[PlayerId]) -> _PlayedRound:
    await room.post("/newgame normal 1440")
    records = islice(_draw_guesses(room.services, await room.round(), guessers), count)
    while batch := list(islice(records, _WRITE_BATCH_SIZE)):
        async with room.services.database.transaction() as sql:
            await guesses.add(sql, batch)
    return _PlayedRound(room, await room.round(), guessers[0])


def _draw_guesses(
    services: Services, round_: Round, guessers: Sequence[PlayerId]
) -> Iterator[guesses.GuessRecord]:
    """Yield wrong guesses forever, cycling through the players."""
    tried = set()
    number = 0
    while True:
        codes = tuple(random.sample(round_.keyboard, round_.size.places))
        if codes == round_.secret:
            continue
        yield guesses.GuessRecord(
            job=JobId(services.ids.mint(JOB)),
            round=round_.id,
            player=guessers[number % len(guessers)],
            codes=codes,
            points=count_points(round_.secret, codes),
            seq=number,
            is_counted=True,
            request_id=RequestId(f"{round_.id}:{number}"),
            is_repeated=codes in tried,
        )
        tried.add(codes)
        number += 1
