"""Loads a backup into any supported database and Redis.

The bot never starts on partially restored data. The database is written in one transaction, and a
marker key in Redis prevents processes from starting until the restore is complete.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Final, NoReturn

import typer

from bot.backup import load, redis_dump
from bot.backup.reader import Backup
from bot.backup.scratch import make_scratch_folder
from bot.composition.services import open_services
from bot.errors import ExitCode, ProgramError
from bot.runtime import deletions, old_taps
from bot.runtime.database import connect_database, database_url
from bot.runtime.durability import check_persistence, check_replicas
from bot.runtime.redis_server import has_redis, open_redis, redis_server
from bot.settings import Settings
from engine import redis_keys
from engine.game.operations import Operator
from engine.lanes import RedisClient, write_even_if_full
from engine.service.core import outbox
from engine.service.core.deletion_log import DeletedRows
from engine.service.operators.actions import audit_queues
from engine.service.operators.revocations import revoke_all_links
from engine.service.play.nights.starting import forget_past_nights
from engine.service.workers.maintenance import Maintenance
from engine.service.workers.restored_rounds import end_open_rounds
from engine.store import totals
from engine.store.database import Database
from engine.store.urls import build_sqlite_url
from migrations.run import apply_migrations, lock_migrations, open_transaction

_COPYING: Final = "copying"
"""Initial value of the restore marker key. The backup checksum replaces it just before commit."""
_REDIS_TIMEOUT_S: Final = 300
"""Replaces the usual timeout, because an audit blocks Redis for a second per 100,000 jobs."""


def restore(settings: Settings, backup: Backup, operator: Operator) -> None:
    """Restore a backup, or finish an interrupted restore of it. This runs its own event loops.

    Raises:
        ProgramError: If a server is unusable or has other game data, or if the backup is invalid.
    """
    log = deletions.find_log(settings)
    deleted = deletions.read_log(log)
    asyncio.run(check_persistence(settings))
    if asyncio.run(_check_target(settings, backup)):
        with make_scratch_folder(settings):  # deletes the files that the previous restore left
            typer.echo("A previous restore has already copied and verified all data.")
    else:
        asyncio.run(_copy(settings, backup, backup.check_keys()))
    asyncio.run(_finish(settings, backup, operator, deleted))
    deletions.warn_if_empty(log, deleted)


async def describe(backup: Backup, keys: redis_dump.Contents) -> str:
    """Verify the rows by restoring them into a scratch file, and summarize the backup."""
    url = build_sqlite_url(await backup.build_sqlite(keys))
    async with connect_database(url) as database, database.reading() as sql:
        groups, guesses = await totals.count_groups_and_guesses(sql)
    manifest = backup.manifest
    when = f" {manifest.taken_at:%Y-%m-%d %H:%M} UTC" if manifest.taken_at else ""
    counts = f"{_count(groups, 'group', 'groups')}, {_count(guesses, 'guess', 'guesses')}"
    return f"Taken{when} by {manifest.version}: {counts}"


def _count(number: int, singular: str, plural: str) -> str:
    return f"{number:,} {singular if number == 1 else plural}"


@asynccontextmanager
async def _open_redis(settings: Settings) -> AsyncIterator[tuple[RedisClient, str]]:
    """Yield a client and its URL. The embedded Valkey is created and started if it is needed."""
    with redis_server(settings) as (url, _):
        separator = "&" if "?" in url else "?"
        patient_url = f"{url}{separator}socket_timeout={_REDIS_TIMEOUT_S}"
        async with open_redis(patient_url) as redis:
            yield redis, patient_url


async def _check_target(settings: Settings, backup: Backup) -> bool:
    """Return whether an interrupted restore has committed this backup's rows. Changes nothing.

    Raises:
        ProgramError: If the database or Redis has other game data.
    """
    marker = None
    has_game = False
    if has_redis(settings):
        async with _open_redis(settings) as (redis, _):
            await check_replicas(redis, settings.redis_replicas)
            marker = await redis.get(redis_keys.RESTORE)
            has_game = await redis_dump.has_game(redis)
    async with connect_database(database_url(settings)) as database:
        has_rows = await load.is_used(database)
    if has_rows and marker != backup.checksum.encode():
        _reject_used_database(settings, database)
    if has_game and marker is None:
        _reject_used_redis(settings)
    return has_rows


async def _copy(settings: Settings, backup: Backup, keys: redis_dump.Contents) -> None:
    """Load the rows, then the keys, and then commit the rows."""
    async with connect_database(database_url(settings)) as database:
        if not database.is_postgresql:
            file = await backup.build_sqlite(keys)
            if await load.is_used(database):  # a bot may have started in the meantime
                _reject_used_database(settings, database)
            await _replace_keys(settings, backup, keys)
            load.copy_file(file, Path(database.name))
            return
        async with open_transaction(database) as sql:
            await lock_migrations(sql)
            await sql.exec_driver_sql("SET LOCAL idle_in_transaction_session_timeout = '1h'")
            if await load.has_rows(sql):
                _reject_used_database(settings, database)
            await apply_migrations(database, sql)
            await backup.fill_postgres(sql, keys)
            await _replace_keys(settings, backup, keys)


def _reject_used_database(settings: Settings, database: Database) -> NoReturn:
    advice = "point DATABASE_URL to an empty database"
    if settings.database_url is None:
        advice = f"stop `codemojex up`, and move or rename {settings.data_dir.absolute()}"
    problem = f"the database {database.name} already contains game data; {advice}"
    raise ProgramError(problem, ExitCode.USAGE)


def _reject_used_redis(settings: Settings) -> NoReturn:
    advice = "point REDIS_URL to an empty Redis database"
    if settings.redis_url is None:
        advice = "move or rename that directory"
    problem = f"Redis ({settings.redis_name}) already contains game data; {advice}"
    raise ProgramError(problem, ExitCode.USAGE)


async def _replace_keys(settings: Settings, backup: Backup, keys: redis_dump.Contents) -> None:
    """Set the restore marker, delete keys left by an interrupted restore, and load the dump."""
    async with _open_redis(settings) as (redis, _):
        await write_even_if_full(redis, "SET", redis_keys.RESTORE, _COPYING)
        await redis_dump.delete_keys(redis)
        with backup.open_keys() as lines:
            await redis_dump.load_keys(redis, lines)
        has_all_jobs = await redis_dump.count_jobs(redis) == keys.jobs
        if not has_all_jobs or not await redis.set(redis_keys.RESTORE, backup.checksum, xx=True):
            raise ProgramError("Redis lost data during the restore; run the same command again")


async def _finish(
    settings: Settings, backup: Backup, operator: Operator, deleted: DeletedRows
) -> None:
    """Make the queues match their jobs and the database, and remove the marker. Idempotent.

    A running bot changes Redis while it is copied. Its chats have since seen the messages in the
    saved outbox, and how their rounds ended.
    """
    async with _open_redis(settings) as (redis, redis_url):
        partitions = int(await redis.get(redis_keys.PARTITION_COUNT) or 1)
        saved = settings.model_copy(update={"partitions": partitions})
        async with open_services(saved, redis_url, database_url(saved)) as services:
            typer.echo(f"Database: {services.database.name}. Redis: {settings.redis_name}.")
            await audit_queues(services, repair=True)
            await old_taps.move_to_journal(redis, saved)
            await deletions.repeat(services, deleted)
            if backup.manifest.was_running:
                count = await end_open_rounds(services)
                await forget_past_nights(services)
                await outbox.renew_boards(services)
                typer.echo(f"Open rounds ended, because the bot was running: {count}.")
            await Maintenance(services).restore_messages_and_limits()
            await revoke_all_links(services, operator)  # the backup lacks later revocations
        if not await redis.delete(redis_keys.RESTORE):
            raise ProgramError(
                "Redis lost data during the restore; empty the database and Redis, and run the "
                "same command again"
            )
