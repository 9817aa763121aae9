"""On PostgreSQL, the rows that the game reads don't depend on the size of its tables.

``pytest -s -m slow tests/bot/telegram/test_rows_read.py`` prints the counts.
"""

from collections import Counter
from collections.abc import AsyncIterator, Awaitable
from contextlib import AsyncExitStack, asynccontextmanager
from itertools import cycle, islice, permutations
from typing import Any, Final

import pytest
import sqlalchemy as sa

from bot.composition import process
from bot.settings import Settings
from engine import redis_keys
from engine.service.core.context import Services
from engine.store import guesses, names
from engine.store.tables import metadata
from testbed import large_tables
from testbed.fake_telegram import Chat, FakeTelegram
from testbed.player import open_groups
from testbed.rounds import read_round
from testbed.waiting import wait_until
from tests.bot.running import RunBot, wait_until_idle
from tests.bot.telegram.nights import win
from tests.bot.web.console.client import connect, enter, make_token, read
from tests.support.databases import on_postgres

pytestmark = [pytest.mark.slow, pytest.mark.real_calendar, on_postgres]

_FLOOD_SIZE: Final = 4_000
_NEW_PLAYERS: Final = 200
_CONSOLE_PAGES: Final = ("", "?search=ab", "?kind=paused", "dead", "history", "room?room={}")
_CROWD_SIZE: Final = 3_000
_ADD_CROWD: Final = (
    "INSERT INTO standings SELECT '{round_id}', id, 1, 10, 1, 1 FROM players",
    """INSERT INTO daily_members SELECT chat_id, players.id, room_id, 1, 1, 2
    FROM players, rounds JOIN rooms ON rooms.id = room_id WHERE rounds.id = '{round_id}'""",
)
_COUNT_ROWS_READ: Final = sa.text("""
SELECT relname, seq_tup_read + (
    SELECT sum(idx_tup_read) FROM pg_stat_user_indexes WHERE relid = tables.relid)
FROM pg_stat_user_tables AS tables
""")
_SELECT_STALE_TABLES: Final = """
SELECT relname FROM pg_stat_user_tables
WHERE n_live_tup > 100 AND n_mod_since_analyze > n_live_tup / 2
"""


class Game:
    """A running bot, and what its users do."""

    def __init__(self, telegram: FakeTelegram, settings: Settings, services: Services) -> None:
        self.telegram = telegram
        self.settings = settings
        self.services = services

    async def count_rows(self, name: str, activity: Awaitable[object]) -> Counter[str]:
        """Return how many rows PostgreSQL reads from each table during an activity."""
        before = await self._read_counters()
        await activity
        rows = await self._read_counters() - before
        print(f"{name}: {rows.total():,} rows, {dict(rows.most_common(4))}")  # noqa: T201
        return rows

    async def execute(self, statement: str) -> Any:
        async with self.services.database.autocommit() as sql:
            return await sql.execute(sa.text(statement))

    async def play_round(self) -> None:
        (group,) = await open_groups(self.telegram, 1)
        await self.play_and_win(group)
        for command in ("/guesses", "/me", "/top"):
            await group.send(group.owner, command)

    async def play_night(self) -> None:
        group = self.telegram.supergroup("Owls", self.telegram.user("Owner"))
        for command in ("/gamenight", "/newgame"):
            await group.send(group.owner, command)
            await self._wait_until_idle()
            await self.play_and_win(group)
        await group.send(group.owner, "/endgame")
        await group.wait_for("Game night is over")

    async def flood(self) -> None:
        (group,) = await open_groups(self.telegram, 1)
        round_ = await read_round(self.settings, group)
        rows = permutations(round_.keyboard, len(round_.secret))
        wrong = (row for row in rows if row != round_.secret)
        flooders = cycle([self.telegram.user("Flooder") for _ in range(100)])
        for _ in range(_FLOOD_SIZE // 100):  # a larger burst would be shed
            for row in islice(wrong, 100):
                await group.send(next(flooders), "".join(round_.theme.emoji_of(row)))
            await self._wait_until_idle()
        assert (await read_round(self.settings, group)).guess_count == _FLOOD_SIZE

    async def welcome_players(self) -> None:
        chats = [self.telegram.private(self.telegram.user("New")) for _ in range(_NEW_PLAYERS)]
        for chat in chats:
            await chat.send(chat.owner, "/today")
        await wait_until(lambda: all(chat.sent for chat in chats), "all have a board", 120_000)

    async def open_console(self, room_id: str) -> None:
        async with connect(self.services) as client:
            await enter(client, make_token())
            for page in _CONSOLE_PAGES:
                path, _, query = page.format(room_id).partition("?")
                await read(client, path, **dict([query.split("=")] if query else []))

    async def play_and_win(self, group: Chat) -> None:
        await win(self.settings, group, self.telegram.user("Ben"), group.owner)
        await self._wait_until_idle()

    async def _wait_until_idle(self) -> None:
        await wait_until_idle(self.telegram, self.services.redis)

    async def _read_counters(self) -> Counter[str]:
        await self._wait_until_idle()
        async with AsyncExitStack() as stack:  # an idle connection reports only every ten seconds
            for _ in range(self.settings.database_pool):
                sql = await stack.enter_async_context(self.services.database.reading())
                await sql.execute(sa.text("SELECT pg_stat_force_next_flush()"))
            found = await sql.execute(_COUNT_ROWS_READ)
        return Counter({table: int(count) for table, count in found})


@pytest.fixture
async def game(
    run_bot: RunBot,
    telegram: FakeTelegram,
    no_chat_limits: None,  # noqa: ARG001 - it must apply before the bot starts
    monkeypatch: pytest.MonkeyPatch,
) -> AsyncIterator[Game]:
    """A bot without autovacuum, as between two of its checks, and without the hourly quota scan."""
    opened: list[Services] = []
    open_services = process.open_services

    @asynccontextmanager
    async def open_and_keep(*arguments: Any, **options: Any) -> AsyncIterator[Services]:
        async with open_services(*arguments, **options) as services:
            async with services.database.autocommit() as sql:
                for name in metadata.tables:
                    await sql.execute(sa.text(f"ALTER TABLE {name} SET (autovacuum_enabled = off)"))
            opened.append(services)
            yield services

    monkeypatch.setattr(process, "open_services", open_and_keep)
    monkeypatch.setattr("engine.service.workers.maintenance._RETENTION_S", 3_600)
    async with run_bot(calls_per_second=0) as settings:
        (services,) = await wait_until(lambda: opened, "the bot has started")
        await wait_until(lambda: services.redis.get(redis_keys.LIMITS_SYNCED), "limits are synced")
        yield Game(telegram, settings, services)


async def check_rows_read(game: Game, room_count: int) -> None:
    assert (await game.count_rows("round", game.play_round())).total() < 1_000
    assert (await game.count_rows("flood", game.flood())).total() < 15 * _FLOOD_SIZE
    assert (await game.count_rows("night", game.play_night())).total() < 2_000
    assert (await game.count_rows("players", game.welcome_players())).total() < 200 * _NEW_PLAYERS

    room_id = (await game.execute("SELECT max(id) FROM rooms")).scalar()
    rows = await game.count_rows("console", game.open_console(room_id))
    # The three lists count and search all rooms, with up to four statements each.
    assert max(rows.pop("rooms"), rows.pop("chats")) < 3 * 4 * room_count + 5_000
    assert rows.total() < 5_000


async def test_tables_that_were_analyzed_while_small(game: Game) -> None:
    await game.play_round()
    await game.execute("ANALYZE")
    await check_rows_read(game, _NEW_PLAYERS)


async def test_tables_that_have_grown_since_their_plans_were_made(
    game: Game, migrated_database_url: str
) -> None:
    async def is_analyzed() -> bool:
        return not (await game.execute(_SELECT_STALE_TABLES)).all()

    await game.execute("ANALYZE")
    await game.play_round()
    await large_tables.fill(migrated_database_url, 3_000, analyzes=False)
    await wait_until(is_analyzed, "the worker has analyzed the tables", poll_ms=200)
    await check_rows_read(game, 3_000)


async def test_round_with_thousands_of_players(game: Game, migrated_database_url: str) -> None:
    """The statistics say that a round has one player, and that a group has one daily member."""
    await large_tables.fill(migrated_database_url, _CROWD_SIZE)
    (group,) = await open_groups(game.telegram, 1)
    round_ = await read_round(game.settings, group)
    for statement in _ADD_CROWD:
        await game.execute(statement.format(round_id=round_.id))

    async def read_standings() -> None:
        player_id = (await game.execute("SELECT max(player_id) FROM standings")).scalar()
        async with game.services.database.reading() as sql:
            for _ in range(10):  # the sixth call gets the cached plan
                assert await guesses.count_guesses_of(sql, round_.id, player_id) == 1
                await guesses.list_latest_of(sql, round_.id, player_id)
                await names.read_shown_names(sql, round_.id, [player_id])

    assert (await game.count_rows("standings", read_standings()))["standings"] < 100
    assert (await game.count_rows("win", game.play_and_win(group))).total() < 10 * _CROWD_SIZE


@pytest.fixture
async def large_database(migrated_database_url: str) -> None:
    await large_tables.fill(migrated_database_url)


@pytest.mark.usefixtures("large_database")
async def test_million_guesses_in_100_000_rooms(game: Game) -> None:
    await check_rows_read(game, large_tables.LARGE_ROOM_COUNT)
