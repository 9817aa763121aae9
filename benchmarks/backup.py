"""Times ``backup`` and ``restore`` on large databases, and startup with a long deletion log.

To choose the number of guesses, run ``python -m benchmarks.backup GUESSES``.
"""

import asyncio
import os
import sys
import time
from collections.abc import AsyncIterator, Awaitable, Iterator, Sequence
from contextlib import asynccontextmanager, suppress
from itertools import cycle
from pathlib import Path
from statistics import median
from typing import Final

import asyncpg
import psutil
import uvloop

from benchmarks.figure import Figure
from benchmarks.latency import compute_percentile, select_since, wait_for_replies
from benchmarks.players import Group
from benchmarks.processes import PROCESSES, open_installation, read_resident_bytes
from bot.errors import ProgramError
from bot.runtime.deletions import find_log
from bot.settings import load_settings
from engine.ids import CHAT, PLAYER, from_name
from engine.store.database import Database
from engine.store.urls import build_sqlite_url
from testbed.fake_telegram import FakeTelegram
from testbed.installation import Installation
from testbed.servers.tools import provide_postgres

_GUESSES_PER_S: Final = 10
_GROUP_COUNT: Final = 100
_DELETION_COUNT: Final = 100_000
_FILL: Final = """
SET session_replication_role = replica;  -- skips the foreign key checks
CREATE FUNCTION pg_temp.id(kind text, n bigint) RETURNS text RETURN kind || lpad(n::text, 11, '0');
CREATE TEMP TABLE plain_indexes AS SELECT indexname, indexdef FROM pg_indexes
WHERE tablename = 'guesses' AND indexname LIKE 'ix%';
DO $$ DECLARE name text; BEGIN
    FOR name IN SELECT indexname FROM plain_indexes LOOP EXECUTE 'DROP INDEX ' || name; END LOOP;
END $$;
INSERT INTO chats (id, tg_chat_id, is_private, title, is_unreachable)
SELECT pg_temp.id('CHT', n), -n, false, md5(n::text), false FROM generate_series(1, {chats}) n;
INSERT INTO rooms (id, chat_id, thread_id, paused_by_chat, paused_by_operator, board_sent_ms)
SELECT pg_temp.id('ROM', n), pg_temp.id('CHT', n), 0, false, false, 0
FROM generate_series(1, {chats}) n;
INSERT INTO players (id, tg_user_id, name)
SELECT pg_temp.id('PLR', n), 9e9 + n, left(md5(n::text), 8) FROM generate_series(0, {chats} * 5) n;
INSERT INTO rounds (id, room_id, number, size, theme, keyboard, secret, nonce, commitment,
    opened_ms, minutes, remaining_ms, is_ended_early, ended_ms, guess_count)
SELECT pg_temp.id('GAM', n), pg_temp.id('ROM', n % {chats} + 1), n, 'normal', 'fruits',
    '0 1 2 3 4 5 6 7 8 9 10 11', '0 1 2 3 4', md5(n::text), encode(sha256(n::text::bytea), 'hex'),
    {now_ms}, 20, 0, false, {now_ms}, 50
FROM generate_series(0, {chats} * 20 - 1) n;
INSERT INTO guesses (job_id, round_id, player_id, emoji_ids, points, seq, is_counted, request_id)
SELECT pg_temp.id('JOB', n), pg_temp.id('GAM', n / 50),
    pg_temp.id('PLR', n / 50 % {chats} * 5 + n % 5),
    (random() * 1e14)::bigint::text, random() * 500, {now_ms}::bigint * 1000 + n * 997::bigint,
    true, -1e12 - n / 50 % {chats} || ':' || n
FROM generate_series(0, {chats} * 1000 - 1) n;
INSERT INTO standings (round_id, player_id, guess_count, best_points, first_seq)
SELECT round_id, player_id, count(*), max(points), min(seq) FROM guesses GROUP BY 1, 2;
DO $$ DECLARE statement text; BEGIN
    FOR statement IN SELECT indexdef FROM plain_indexes LOOP EXECUTE statement; END LOOP;
END $$
"""
"""Gives each group five players and 20 rounds of 50 guesses."""


def measure(*, is_quick: bool, guess_count: int = 1_000_000) -> Iterator[Figure]:
    async def collect() -> list[Figure]:
        await fill(installation, 1_000 if is_quick else guess_count)
        async with FakeTelegram(is_unlimited=True) as telegram:
            figures = time_commands(installation, telegram, is_quick=is_quick)
            return [each async for each in figures]

    with open_installation() as installation:
        yield from uvloop.run(collect())


async def fill(installation: Installation, guess_count: int) -> None:
    await asyncio.to_thread(installation.configure, "http://127.0.0.1:1", "1:unused")
    sql = await asyncpg.connect(installation.database_url)
    await sql.execute(_FILL.format(chats=guess_count // 1_000, now_ms=time.time_ns() // 1_000_000))
    for statement in ("VACUUM ANALYZE", "CHECKPOINT"):
        await sql.execute(statement)
    await sql.close()


async def time_commands(
    installation: Installation, telegram: FakeTelegram, *, is_quick: bool
) -> AsyncIterator[Figure]:
    idle_s = 1 if is_quick else 15
    home, postgres, redis_url = installation.home, installation.postgres, installation.valkey.url
    source = {"REDIS_URL": redis_url, "DATABASE_URL": installation.database_url}
    sqlite = {"REDIS_URL": f"{redis_url}?db=1", "DATABASE_URL": build_sqlite_url(home / "game.db")}
    copy_url, dump_url = (postgres.url(postgres.create_database()) for _ in range(2))
    copy = {"REDIS_URL": f"{redis_url}?db=2", "DATABASE_URL": copy_url}
    tools = provide_postgres()
    pg_dump = [str(tools / "pg_dump"), "-Fc", installation.database_url, "-f", "game.dump"]
    pg_restore = [str(tools / "pg_restore"), "-d", dump_url, "game.dump"]

    backups = {"pg_dump -Fc": pg_dump, "backup of PostgreSQL": _build_command("backup")}
    async with _run_bot(installation, telegram, PROCESSES["PostgreSQL"], source) as groups:
        async for figure in _time_backups(groups, backups, home, source, idle_s):
            yield figure
    for name, command, urls in (
        ("pg_restore", pg_restore, {}),
        ("restore into PostgreSQL", _build_command("restore"), copy),
        ("restore into SQLite", _build_command("restore"), sqlite),
    ):
        for figure in await _run(name, command, home, urls):
            yield figure
    for database, urls in (("PostgreSQL", source), ("SQLite", sqlite)):
        installation.set_environment(telegram.url, telegram.token, **urls)
        delay_s = await _time_deletion_log(installation, repeats=1 if is_quick else 5)
        yield Figure(
            f"{_DELETION_COUNT:,} logged deletions: startup delay, {database}", delay_s, "s"
        )
    backups = {"backup of SQLite": _build_command("backup", "sqlite.zip")}
    async with _run_bot(installation, telegram, PROCESSES["SQLite"], sqlite) as groups:
        async for figure in _time_backups(groups, backups, home, sqlite, idle_s):
            yield figure


async def _time_deletion_log(installation: Installation, repeats: int) -> float:
    """Return the median of how much longer a worker takes to start with the log, in seconds."""
    log = find_log(load_settings(installation.home / ".data").for_up())
    log.parent.mkdir(exist_ok=True)
    lines = [from_name(kind, str(n)) for n in range(_DELETION_COUNT) for kind in (PLAYER, CHAT)]

    async def time_startup(text: str) -> float:
        log.write_text(text)
        began_s = time.monotonic()
        await installation.start("worker", timeout_s=600)
        startup_s = time.monotonic() - began_s
        installation.kill("worker")
        return startup_s

    delays_s = []
    for _ in range(repeats):
        with_log_s = await time_startup("\n".join(lines))
        delays_s.append(with_log_s - await time_startup(""))
    return median(delays_s)


@asynccontextmanager
async def _run_bot(
    installation: Installation, telegram: FakeTelegram, names: Sequence[str], urls: dict[str, str]
) -> AsyncIterator[list[Group]]:
    """Start the processes, and yield groups that have an open round."""
    installation.set_environment(telegram.url, telegram.token, **urls)
    for name in names:
        await installation.start(name, timeout_s=600)  # it first checks the whole SQLite file
    database = Database(urls["DATABASE_URL"])
    groups = [Group(telegram, database) for _ in range(_GROUP_COUNT)]
    for group in groups:
        await group.open_round()
    await database.close()
    yield groups
    await asyncio.to_thread(installation.stop)


async def _time_backups(
    groups: Sequence[Group],
    commands: dict[str, list[str]],
    home: Path,
    urls: dict[str, str],
    idle_s: int,
) -> AsyncIterator[Figure]:
    """Run commands whose last argument is the file that they write."""
    _, p95_s = await _play_during(groups, asyncio.sleep(idle_s))
    yield Figure("no backup: quiet-room p95 latency", p95_s, "s")
    for name, command in commands.items():
        figures, p95_s = await _play_during(groups, _run(name, command, home, urls))
        for figure in figures:
            yield figure
        yield Figure(f"{name}: quiet-room p95 latency", p95_s, "s")
        yield Figure(f"{name}: file size", (home / command[-1]).stat().st_size / 1e6, "MB")


def _build_command(verb: str, file: str = "game.zip") -> list[str]:
    return [sys.executable, "-m", "bot.cli", verb, file]


async def _play_during[T](groups: Sequence[Group], work: Awaitable[T]) -> tuple[T, float]:
    """Return the result of ``work``, and the p95 reply latency in seconds while it ran."""
    began_s = time.monotonic()
    task = asyncio.ensure_future(work)
    for group in cycle(groups):
        await group.type_guess()
        if (await asyncio.wait([task], timeout=1 / _GUESSES_PER_S))[0]:
            break
    guesses = select_since(began_s, (group.guesses for group in groups))
    await wait_for_replies(guesses, timeout_s=30)
    return await task, compute_percentile(guesses, 95).value_s


async def _run(name: str, command: list[str], home: Path, urls: dict[str, str]) -> list[Figure]:
    """Run a command, and return its duration and its peak resident memory."""
    began_s = time.monotonic()
    environment = {"PATH": os.environ["PATH"], **urls}
    process = await asyncio.create_subprocess_exec(
        *command, cwd=home, env=environment, stdout=asyncio.subprocess.DEVNULL
    )
    peak_bytes = 0
    while process.returncode is None:
        await asyncio.sleep(0.05)
        with suppress(psutil.NoSuchProcess):
            peak_bytes = max(peak_bytes, read_resident_bytes(process.pid))
    if process.returncode:
        raise ProgramError(f"{name} failed; see its error above")
    return [
        Figure(f"{name}: duration", time.monotonic() - began_s, "s"),
        Figure(f"{name}: peak memory", peak_bytes / 1e6, "MB"),
    ]


if __name__ == "__main__":
    for result in measure(is_quick=False, guess_count=int(sys.argv[1])):
        print(result)
