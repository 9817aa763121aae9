"""``make flood``: one room floods, and others tell whether they feel it.

Real processes and servers play three times: quiet rooms alone; beside a room that floods; and
beside the same load, spread evenly over many rooms. Players of the quiet rooms measure how long
their answers take. Part of the load taps, and waits for the toasts with the scores.

Then a chat sends a burst of guesses, and the quiet rooms guess once behind it: by polling and by
webhook. Exits with 1 if a promise is broken.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import statistics
import sys
import tempfile
import time
from collections.abc import Coroutine, Mapping, Sequence
from dataclasses import asdict, dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, Final

import uvloop
from sqlalchemy import func, select

from bot.runtime.logs import configure_logs
from bot.runtime.startup import open_services
from bot.settings import load_settings
from engine.game.model import Account, ChatLocation, Round
from engine.game.request_id import RequestId
from engine.service.core.context import Outcome, Services
from engine.service.core.requests import Request
from engine.service.play.intake import GuessIntake
from engine.store.rooms import find_rooms
from engine.store.rounds import newest_round
from engine.store.tables import guesses
from tests.bot.telegram.guessing import live_boards, tap
from tests.support.fake_telegram import Chat, FakeTelegram, Message, User
from tests.support.installation import PORT, Installation
from tests.support.waiting import wait_until

QUIET_ROOMS: Final = 20
EVEN_ROOMS: Final = 100
PLAYERS: Final = 50
TAPPERS: Final = 40
TAPPED: Final = 5
"""Guesses of each of them."""
INTERVAL_S: Final = 1.0
"""Between two guesses of a quiet room."""
AT_ONCE: Final = 500
CEILING: Final = 8
BURST: Final = 1_000
MAX_WAIT_MS: Final = 1_000
POLLING: Final = {"CODEMOJEX_CALLS_PER_SECOND": "0"}
WEBHOOK: Final = {
    **POLLING,
    "CODEMOJEX_PUBLIC_URL": f"http://127.0.0.1:{PORT}",
    "CODEMOJEX_LISTEN": f"127.0.0.1:{PORT}",
}
UNBOUNDED: Final = {"CODEMOJEX_ROOM_CAP": "1000000", "CODEMOJEX_PLAYER_CAP": "1000000"}


@dataclass(frozen=True, slots=True)
class Phase:
    """How long the quiet rooms' players waited in one phase."""

    name: str
    seconds: float
    answers: int
    p50_ms: float
    p99_ms: float
    toast_p50_ms: float = 0
    toast_p99_ms: float = 0


@dataclass(frozen=True, slots=True)
class Result:
    """The phases, and the longest wait of another chat behind a burst."""

    phases: Sequence[Phase]
    most_in_flight: int
    polling_ms: float
    webhook_ms: float


@dataclass(slots=True)
class Room:
    """A chat with a round, and guesses that are wrong in it."""

    chat: Chat
    owner: User
    wrong: Sequence[str]
    waits_ms: list[float] = field(default_factory=list)
    guesses: int = 0

    async def play(self, is_over: asyncio.Event) -> None:
        """Guess at fixed times, and note how long after each of them its answer was there."""
        scheduled_s = time.perf_counter()
        while not is_over.is_set():
            await self.guess()
            self.waits_ms.append((time.perf_counter() - scheduled_s) * 1_000)
            scheduled_s += INTERVAL_S
            await asyncio.sleep(scheduled_s - time.perf_counter())

    async def guess(self) -> float:
        """Guess, and return how many ms the answer took."""
        began_s = time.perf_counter()
        seen = len(self.chat.sent)
        message = await self.chat.send(self.owner, self.wrong[self.guesses % len(self.wrong)])
        self.guesses += 1
        is_answered = partial(self._is_answered, message, seen)
        await wait_until(
            is_answered, f"{self.chat.title} has its answer", timeout_ms=120_000, poll_ms=1
        )
        return (time.perf_counter() - began_s) * 1_000

    def _is_answered(self, message: Message, seen: int) -> bool:
        """Whether there is an answer, or the board has counted the guess."""
        count = f" {self.guesses:,} guess"
        return any(
            sent.message.reply_to is message or count in sent.text for sent in self.chat.sent[seen:]
        )


class Flood:
    """The whole run. ``size`` guesses flood."""

    def __init__(self, telegram: FakeTelegram, services: Services, size: int) -> None:
        self._telegram = telegram
        self._services = services
        self._intake = GuessIntake(services)
        self._size = size
        self._sent = 0
        self._toasts_ms: list[float] = []
        self.most_in_flight = 0
        self.quiet: list[Room] = []

    async def play(self, seconds: int) -> list[Phase]:
        """Play all phases, then see that every guess was scored once."""
        quiet = [await self._open_room(f"Quiet {number}") for number in range(QUIET_ROOMS)]
        self.quiet = quiet
        loud = [await self._open_room(f"Loud {number}") for number in range(EVEN_ROOMS)]
        alone = await self._measure("quiet rooms alone", quiet, asyncio.sleep(seconds))
        watching = asyncio.create_task(self._watch(loud[0]))
        flood = await self._measure("beside a flood", quiet, self._load(loud[:1], 0))
        watching.cancel()
        await asyncio.gather(watching, return_exceptions=True)
        even = await self._measure(
            "the same load spread evenly", quiet, self._load(loud, flood.seconds)
        )
        async with self._services.database.reading() as sql:
            (scored,) = (await sql.execute(select(func.count(guesses.c.source.distinct())))).one()
        accepted = self._sent + sum(phase.answers for phase in (alone, flood, even))
        assert scored == accepted, f"{accepted} guesses were accepted, and {scored} scored"
        return [alone, flood, even]

    async def _open_room(self, title: str) -> Room:
        owner = self._telegram.user(title)
        chat = self._telegram.supergroup(title, owner)
        await chat.send(owner, "/newgame classic 1440")
        await chat.wait_for("Be the first", timeout_ms=60_000)
        round_ = await self._round(chat)
        wrong = round_.secret[::-1]
        return Room(
            chat,
            owner,
            ["".join(round_.theme.emoji_of(wrong[at:] + wrong[:at])) for at in range(5)],
        )

    async def _round(self, chat: Chat) -> Round:
        async with self._services.database.reading() as sql:
            round_ = await newest_round(sql, (await find_rooms(sql, [(chat.id, 0)]))[chat.id, 0].id)
        assert round_ is not None
        return round_

    async def _measure(
        self, name: str, quiet: Sequence[Room], load: Coroutine[Any, Any, None]
    ) -> Phase:
        """Let the quiet rooms play while ``load`` runs."""
        is_over = asyncio.Event()
        started = time.perf_counter()
        players = [asyncio.create_task(room.play(is_over)) for room in quiet]
        await load
        seconds = time.perf_counter() - started
        is_over.set()
        await asyncio.gather(*players)
        waits_ms = [wait for room in quiet for wait in room.waits_ms]
        for room in quiet:
            room.waits_ms.clear()
        phase = Phase(
            name, round(seconds, 1), len(waits_ms), *_cuts(waits_ms), *_cuts(self._toasts_ms)
        )
        sys.stdout.write(
            f"{name}: p50 {phase.p50_ms} ms, p99 {phase.p99_ms} ms, {phase.answers} answers"
        )
        if self._toasts_ms:
            sys.stdout.write(
                f"; scores of taps p50 {phase.toast_p50_ms} ms, p99 {phase.toast_p99_ms} ms"
            )
        sys.stdout.write("\n")
        self._toasts_ms.clear()
        return phase

    async def _load(self, rooms: Sequence[Room], seconds: float) -> None:
        """Send the flood to the rooms by turns, and wait until it is scored."""
        places = asyncio.Semaphore(AT_ONCE)
        started = time.perf_counter()

        async def guess(number: int) -> None:
            room = rooms[number % len(rooms)]
            account = Account(10**12 + number % PLAYERS, f"Player {number % PLAYERS}")
            request = Request(
                ChatLocation(room.chat.id), account, RequestId(f"flood:{self._sent + number}")
            )
            async with places:
                outcome = await self._intake.submit(request, room.wrong[number % len(room.wrong)])
            assert outcome is Outcome.ACCEPTED, f"a guess of the flood was {outcome}"

        async def tap_guesses(number: int) -> None:
            """Guess by the keys of a board, and note how long each score took."""
            room, player = rooms[number % len(rooms)], self._telegram.user(f"Tapper {number}")
            keys = live_boards(room.chat)[-1].labels[:16]
            for guess in range(TAPPED):  # the next guess changes the last place of the one before
                taps = ["⌫", keys[guess]] if guess else keys[-6:]
                await tap(room.chat, player, *taps)
                started = time.perf_counter()
                assert "".join(keys[-6:-1]) in await tap(room.chat, player, "Guess")
                self._toasts_ms.append((time.perf_counter() - started) * 1_000)
                self._sent += 1

        async with asyncio.TaskGroup() as group:
            for number in range(TAPPERS):
                group.create_task(tap_guesses(number))
            for number in range(self._size):
                group.create_task(guess(number))
                ahead_s = number / self._size * seconds - (time.perf_counter() - started)
                if ahead_s > 0.01 or number % AT_ONCE == 0:
                    await asyncio.sleep(max(0, ahead_s))
        self._sent += self._size
        last = await self._round(rooms[0].chat)

        async def is_scored() -> bool:
            return (await self._services.guesses.of(last.room).depth(last.room)).total == 0

        await wait_until(is_scored, "the flood is scored", timeout_ms=600_000, poll_ms=50)

    async def _watch(self, room: Room) -> None:
        """Look all the time how many guesses of the flooded room are in flight."""
        room_id = (await self._round(room.chat)).room
        while True:
            depth = await self._services.guesses.of(room_id).depth(room_id)
            self.most_in_flight = max(self.most_in_flight, depth.in_flight)
            await asyncio.sleep(0.01)


def _cuts(waits_ms: Sequence[float]) -> tuple[float, float]:
    """The p50 and the p99."""
    cuts = statistics.quantiles(waits_ms, n=100) if waits_ms else [0.0] * 99
    return round(cuts[49], 1), round(cuts[98], 1)


async def wait_behind_burst(
    installation: Installation,
    telegram: FakeTelegram,
    quiet: Sequence[Room],
    way: Mapping[str, str],
) -> float:
    """Return how many ms the quiet rooms wait at most behind a burst of another chat.

    One player sends it, so most of its guesses are refused.
    """
    await start(installation, telegram, way)
    loud, *others = quiet
    for number in range(BURST):
        await loud.chat.send(loud.owner, loud.wrong[number % len(loud.wrong)])
    waits_ms = await asyncio.gather(*(room.guess() for room in others))
    await telegram.updates.wait_until_acknowledged()
    await asyncio.to_thread(installation.stop)
    return round(max(waits_ms), 1)


async def start(
    installation: Installation, telegram: FakeTelegram, settings: Mapping[str, str]
) -> None:
    """Start a bot and a worker."""
    await asyncio.to_thread(installation.configure, telegram.url, telegram.token, **settings)
    await asyncio.to_thread(installation.start, "bot")
    await asyncio.to_thread(installation.start, "worker")


async def play(installation: Installation, size: int, seconds: int) -> Result:
    """Play on an installation that has no processes yet."""
    async with FakeTelegram(is_unlimited=True) as telegram:
        await start(installation, telegram, WEBHOOK | UNBOUNDED)
        settings = load_settings().model_copy(update={"room_cap": 10**6, "player_cap": 10**6})
        async with open_services(
            settings, installation.valkey.url, installation.database_url
        ) as services:
            flood = Flood(telegram, services, size)
            phases = await flood.play(seconds)
        await asyncio.to_thread(installation.stop)
        polling_ms = await wait_behind_burst(installation, telegram, flood.quiet, POLLING)
        webhook_ms = await wait_behind_burst(installation, telegram, flood.quiet, WEBHOOK)
        telegram.assert_clean()
    return Result(phases, flood.most_in_flight, polling_ms, webhook_ms)


def main() -> int:
    """Play, and compare."""
    parser = argparse.ArgumentParser(prog="python -m loadtest", description=__doc__)
    parser.add_argument("--size", type=int, default=20_000, help="guesses of the flood")
    parser.add_argument(
        "--seconds", type=int, default=20, help="how long the quiet rooms play alone"
    )
    parser.add_argument(
        "--ratio", type=float, default=1.25, help="the most that a flood may cost others at the p99"
    )
    parser.add_argument("--json", type=Path, help="write the figures to this file")
    options = parser.parse_args()
    configure_logs("warning", "console")
    with (
        tempfile.TemporaryDirectory(prefix="codemojex-flood-") as home,
        Installation(Path(home), is_durable=False) as installation,
    ):
        result = uvloop.run(play(installation, options.size, options.seconds))
    _, flood, even = result.phases
    ratio = round(flood.p99_ms / even.p99_ms, 2)
    is_fair = ratio <= options.ratio and result.most_in_flight <= CEILING
    is_quick = max(result.polling_ms, result.webhook_ms) <= MAX_WAIT_MS
    sys.stdout.write(
        f"p99 beside a flood of {options.size:,}: {ratio} of the same load spread evenly "
        f"[{options.ratio}]; most in flight of the flooded room {result.most_in_flight} "
        f"[{CEILING}]; none lost, none scored twice\n"
        f"longest wait of another chat behind {BURST:,} guesses: {result.polling_ms} ms by polling,"
        f" {result.webhook_ms} ms by webhook [{MAX_WAIT_MS}]\n"
    )
    if options.json:
        options.json.write_text(json.dumps({**asdict(result), "ratio": ratio}, indent=2))
    return 0 if is_fair and is_quick else 1


if __name__ == "__main__":
    sys.exit(main())
