"""Times each chat command, Mini App request, console page and CLI command on an idle bot.

The database has 100,000 guesses in 100 groups, and then ten times as much. The group that is timed
has played a tenth of all rounds, in game nights of 30, and has every player on its leaderboards.
"""

import asyncio
import json
import os
import random
import statistics
import sys
import time
from collections import defaultdict
from collections.abc import Awaitable, Iterator
from typing import Final

import asyncpg
import httpx
import sqlalchemy as sa
import uvloop
from init_data_py import sign

from benchmarks.backup import fill
from benchmarks.figure import Figure, compare
from benchmarks.processes import PROCESSES, open_installation
from bot.errors import ProgramError
from engine.game import days
from engine.store.database import Database
from engine.store.urls import build_sqlite_url
from testbed.fake_telegram import Chat, FakeTelegram
from testbed.installation import Installation, choose_public_settings
from testbed.miniapp import MiniAppClient
from testbed.player import read_known_round
from testbed.rounds import live_boards

_USUAL_GUESSES: Final = 100_000
_ROOM: Final = "ROM00000000001"
_ADOPT: Final = """
UPDATE chats SET tg_chat_id = {tg_chat_id} WHERE id = 'CHT00000000001';
UPDATE rounds SET room_id = '{room_id}' WHERE number % 10 = 0;
UPDATE rounds SET night_id = 'GAM' || lpad((number / 300 * 300)::text, 11, '0'),
    winner_id = (SELECT min(player_id) FROM standings WHERE round_id = rounds.id)
WHERE room_id = '{room_id}';
UPDATE guesses SET emoji_ids = concat_ws(' ', seq % 12, seq / 12 % 12, seq / 144 % 12,
    seq / 1728 % 12, seq / 20736 % 12)
WHERE round_id = (SELECT max(id) FROM rounds WHERE room_id = '{room_id}');
INSERT INTO leaderboards (player_id, chat_id, week, wins, stars)
SELECT id, 'CHT00000000001', week, 1, 1 + random() * 100
FROM players, unnest(ARRAY[0, {week} - 1, {week}]) week;
ANALYZE
"""
_LENGTHEN_NIGHT: Final = (
    "UPDATE nights SET starts_ms = 0 WHERE room_id = :room",
    (
        "UPDATE rounds SET night_id = (SELECT id FROM nights WHERE room_id = :room) "
        "WHERE room_id = :room AND night_id = 'GAM00000000000'"
    ),
)
_QUERIES: Final = (
    *("/board", "/guesses", "/me", "/top", "/today", "/rules", "/seal", "/privacy", "/help"),
    *("/adminhelp", "/settings", "/ignore"),
)
_PRIVATE_COMMANDS: Final = ("/start", "/daily", "/settings digest", "/deleteme")
_PAGES: Final = (
    *("", "?search=ab", "?kind=paused", f"room?room={_ROOM}", "dead", "history"),
    f"confirm?verb=drain&room={_ROOM}",
)
_CLI_COMMANDS: Final = (
    *("rooms", "rooms --search ab", "history", "dead", "audit", "doctor", "migrate"),
    *(f"set {_ROOM} --cap 900", f"pause {_ROOM}", f"resume {_ROOM}", f"drain {_ROOM} --yes"),
    *("block -2 --yes", "unblock -2", "renew-boards", "record-backup 1"),
)
_SETTLE_S: Final = 0.1
"""Lets the messages that follow a reply arrive, so that none is taken for the next reply."""


def measure(*, is_quick: bool) -> Iterator[Figure]:
    if is_quick:
        for name, times_ms in _time_all(2_000, ["PostgreSQL"], repeats=1).items():
            yield Figure(name, times_ms[0], "ms")
        return
    usual, large = (_time_all(n * _USUAL_GUESSES, list(PROCESSES), repeats=3) for n in (1, 10))
    for name, times_ms in large.items():
        ours, theirs = [statistics.median(times_ms)], [statistics.median(usual[name])]
        yield compare(name, "ms", ours, "a tenth of the data", theirs)


def _time_all(guess_count: int, databases: list[str], repeats: int) -> dict[str, list[float]]:
    async def run() -> None:
        async with FakeTelegram(is_unlimited=True) as telegram:
            telegram.has_mini_app = True
            await fill(installation, guess_count)
            group = telegram.supergroup("Room", telegram.user("Owner"))
            await _adopt_history(installation, group)
            for timer in [await _prepare(installation, group, each) for each in databases]:
                await timer.run(repeats)
                times_ms.update(timer.times_ms)

    times_ms: dict[str, list[float]] = {}
    with open_installation() as installation:
        uvloop.run(run())
    return times_ms


async def _adopt_history(installation: Installation, group: Chat) -> None:
    week = days.local_week_of(time.time_ns() // 1_000_000, "UTC")
    sql = await asyncpg.connect(installation.database_url)
    await sql.execute(_ADOPT.format(tg_chat_id=group.id, room_id=_ROOM, week=week))
    await sql.close()


async def _prepare(installation: Installation, group: Chat, database: str) -> _Timer:
    """Return a timer for the filled PostgreSQL database, or for a copy of it in SQLite."""
    timer = _Timer(installation, group, database)
    if database == "SQLite":
        await timer.run_cli("backup game.zip")
        timer.settings["DATABASE_URL"] = build_sqlite_url(installation.home / "game.db")
        timer.settings["REDIS_URL"] += "?db=1"
        await timer.run_cli("restore game.zip")
    return timer


class _Timer:
    """Starts the bot on one database, and records how long each of its interfaces takes."""

    def __init__(self, installation: Installation, group: Chat, database: str) -> None:
        self._installation = installation
        self._group = group
        self._telegram = group.telegram
        self._database = database
        self.times_ms = defaultdict[str, list[float]](list)
        self.settings = choose_public_settings("polling") | {
            "TELEGRAM_TOKEN": self._telegram.token,
            "CODEMOJEX_TELEGRAM_API": self._telegram.url,
            "CODEMOJEX_CALLS_PER_SECOND": "0",
            "REDIS_URL": installation.valkey.url,
            "DATABASE_URL": installation.database_url,
        }

    async def run(self, repeats: int) -> None:
        self._installation.set_environment(
            self._telegram.url, self._telegram.token, **self.settings
        )
        for name in PROCESSES[self._database]:
            await self._time(f"codemojex {name}", self._installation.start(name))
        for _ in range(repeats):
            await self._time_round()
            await self._time_night()
            await self._time_console()
        for command in _CLI_COMMANDS:
            await self._time(f"codemojex {command}", self.run_cli(command))
        await asyncio.to_thread(self._installation.stop)

    async def _time[T](self, name: str, step: Awaitable[T]) -> T:
        began_s = time.monotonic()
        async with asyncio.timeout(120):
            result = await step
        self.times_ms[f"{self._database}: {name}"].append((time.monotonic() - began_s) * 1_000)
        await asyncio.sleep(_SETTLE_S)
        return result

    async def _time_round(self) -> None:
        group = self._group
        await self._time("/newgame", _ask(group, "/newgame classic"))
        await self._time_miniapp()
        for command in (*_QUERIES, "/pause", "/resume", "/endgame"):
            await self._time(command, _ask(group, command))
        private = self._telegram.private(self._telegram.user("New"))
        for command in _PRIVATE_COMMANDS:
            await self._time(command, _ask(private, command))

    async def _time_night(self) -> None:
        """Time a night that has had 30 rounds already."""
        group = self._group
        await self._time("night: /gamenight", _ask(group, "/gamenight"))
        await asyncio.sleep(_SETTLE_S)
        database = Database(self.settings["DATABASE_URL"])
        round_ = await read_known_round(database, group)
        await _change_room(database, *_LENGTHEN_NIGHT)
        await database.close()
        await self._time("night: win", _ask(group, "".join(round_.theme.emoji_of(round_.secret))))
        await self._time("night: next round", _ask(group, "/newgame"))
        await self._time("night: /endgame", _ask(group, "/endgame"))
        await self._time("night: second /endgame", _ask(group, "/endgame"))
        assert "Game night is over" in group.sent[-1].text, group.sent[-1].text

    async def _time_miniapp(self) -> None:
        owner = self._group.owner
        _, _, start = live_boards(self._group)[-1].keyboard[-1][-1]["url"].partition("startapp=")
        user = json.dumps({"id": owner.id, "first_name": owner.first_name})
        launch = sign({"user": user}, self._telegram.token, auth_date=int(time.time()))
        url = self.settings["CODEMOJEX_PUBLIC_URL"]
        async with httpx.AsyncClient(base_url=url, params={"start": start}) as http:
            app = MiniAppClient(http)
            await self._time("Mini App: sign in", app.open(launch))
            await self._time("Mini App: first state", app.follow(1))
            round_ = app.states[0]["round"]
            guess = random.sample([emoji_id for emoji_id, _ in round_["keyboard"]], 6)
            requests = {
                "page": http.get(""),
                "guess": app.post("guess", round=round_["id"], guess=guess),
                "round": app.post("round"),
                "daily": app.get("daily"),
            }
            for name, request in requests.items():
                (await self._time(f"Mini App: {name}", request)).raise_for_status()

    async def _time_console(self) -> None:
        link = await self._time("codemojex console", self.run_cli("console"))
        url, _, token = link.strip().partition("enter#")
        async with httpx.AsyncClient(base_url=url) as http:
            await http.get("session", headers={"authorization": f"Bearer {token}"})
            for page in _PAGES:
                (await self._time(f"console/{page}", http.get(page))).raise_for_status()

    async def run_cli(self, command: str) -> str:
        """Run a ``codemojex`` command, and return its output."""
        process = await asyncio.create_subprocess_exec(
            *(sys.executable, "-m", "bot.cli", *command.split()),
            cwd=self._installation.home,
            env={"PATH": os.environ["PATH"], **self.settings},
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.PIPE,
        )
        output, error = await process.communicate()
        if process.returncode:
            raise ProgramError(f"`codemojex {command}` failed: {(output + error).decode()}")
        return output.decode()


async def _change_room(database: Database, *statements: str) -> None:
    async with database.transaction() as sql:
        for statement in statements:
            await sql.execute(sa.text(statement), {"room": _ROOM})


async def _ask(chat: Chat, command: str) -> None:
    """Send a command as the chat owner, and wait until the bot sends or edits a message."""
    replied = asyncio.Event()
    chat.on_text = lambda _: replied.set()
    await chat.send(chat.owner, command)
    await replied.wait()
