"""``codemojex restore``: into the embedded servers, or into PostgreSQL and Redis.

An interrupted restore never leaves half a game to a bot. The embedded servers' directory appears
only once it is complete. PostgreSQL gets all rows in one transaction, and until that is committed,
Redis has a mark that keeps bots from starting.
"""

import asyncio
import fcntl
import os
import shutil
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Final

import typer
from rich.console import Console
from rich.progress import Progress

from bot.cli import archive
from bot.cli.backup import File
from bot.errors import ProgramError
from bot.runtime import logs, redis_dump, startup, valkey
from bot.runtime.installation import WrongBotError
from bot.settings import Settings, load_settings, refuse_misspelt
from engine import redis_keys
from engine.lanes import RedisClient
from engine.service.core import errors, outbox
from engine.store.database import Database
from migrations import move

_COPYING: Final = b"copying"
_COMMITTING: Final = b"committing"


def restore(file: File) -> None:
    """Restore a backup into the servers of DATABASE_URL and REDIS_URL, or the embedded ones.

    The servers must be empty. The data directory of the embedded ones must not exist yet.
    """
    logs.configure_logs("error", "console")
    refuse_misspelt("REDIS_URL", "DATABASE_URL")
    settings = load_settings().for_up()
    try:
        if settings.redis_url is None and settings.database_url is None:
            _restore_embedded(settings, file)
        else:
            _restore_external(settings, file)
    except WrongBotError as error:
        raise ProgramError(
            f"{file} is a backup of bot {error.owner_ref}, but TELEGRAM_TOKEN is for bot "
            f"{settings.bot_ref}; use the token that begins with {error.owner_ref}",
            2,
        ) from None


def _restore_embedded(settings: Settings, file: Path) -> None:
    home = settings.data_dir
    if home.exists():
        raise ProgramError(
            f"{home.absolute()} has data; stop `codemojex up`, and move that directory away"
        )

    async def load(redis_url: str) -> None:
        if backup.keys is not None:
            async with startup.open_redis(redis_url) as redis:
                await redis_dump.load_keys(redis, backup.keys)
            backup.keys.unlink()
        await _prepare_game(settings, redis_url, backup)

    with _make_scratch_folder(home) as folder:
        binary = settings.valkey_server or valkey.choose_server(folder)  # while it is empty
        backup = archive.unpack(file, folder)
        with valkey.EmbeddedValkey(folder, binary=binary) as server:
            asyncio.run(load(server.url))
        folder.rename(home)
    typer.echo(f"{home.absolute()} is restored.")


def _restore_external(settings: Settings, file: Path) -> None:
    database_url = settings.database_url.get_secret_value() if settings.database_url else ""
    if settings.redis_url is None or not database_url.startswith("postgres"):
        raise ProgramError(
            "a restore needs both REDIS_URL and a DATABASE_URL for PostgreSQL; set both, or unset "
            "both to restore into the embedded servers",
            2,
        )
    if not file.is_file():
        raise ProgramError(f"{file} is not a file; name a backup", 2)
    redis_url = settings.redis_url.get_secret_value()
    with _make_scratch_folder(file) as folder:
        with Console().status(f"Checking {file}"):
            backup = archive.unpack(file, folder)
        if backup.keys is None:
            raise ProgramError(
                f"{file} is from version 0.5; unset REDIS_URL and DATABASE_URL, restore it into "
                "the embedded servers, and make a new backup"
            )
        asyncio.run(_move(settings, backup, redis_url, database_url))
    typer.echo("The game is restored. You can start the bot.")


@contextmanager
def _make_scratch_folder(beside: Path) -> Iterator[Path]:
    """The name is fixed, so that the next restore deletes what a killed one has left.

    /tmp won't do, because it is often in memory.
    """
    folder = beside.with_name(f"{beside.name}.restoring")
    with ExitStack() as stack:
        try:
            folder.mkdir(parents=True, exist_ok=True)
            lock = os.open(folder.parent, os.O_RDONLY)
            stack.callback(os.close, lock)
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            shutil.rmtree(folder)
            folder.mkdir()
        except BlockingIOError:
            raise ProgramError(f"another restore uses {folder}; wait until it ends") from None
        except OSError as error:
            raise ProgramError(
                f"cannot create {folder} ({error.strerror}); let this user write there"
            ) from None
        stack.callback(shutil.rmtree, folder, ignore_errors=True)
        yield folder


async def _prepare_game(settings: Settings, redis_url: str, backup: archive.Unpacked) -> None:
    """Migrate the unpacked database, and renew its boards if its messages were sent already."""
    async with startup.open_redis(redis_url) as redis:
        partitions = int(await redis.get(redis_keys.PARTITION_COUNT) or 1)
    saved = settings.model_copy(update={"partitions": partitions})
    url = f"sqlite:///{backup.database}"
    async with startup.open_services(saved, redis_url, url, is_migrating=True) as services:
        if backup.was_running:
            count = await outbox.renew_boards(services)
            typer.echo(f"Open rounds with a new board: {count}.")


async def _move(
    settings: Settings, backup: archive.Unpacked, redis_url: str, database_url: str
) -> None:
    assert backup.keys is not None  # noqa: S101 - the caller has checked it
    async with (
        startup.open_database(
            settings, f"sqlite:///{backup.database}", is_migrating=True
        ) as source,
        startup.open_redis(redis_url) as redis,
        startup.connect_database(database_url) as database,
    ):
        with _explain_interruption():
            async with move.open_target(database) as target:
                if await _needs_copy(settings, redis, target):
                    await target.migrate()
                    await redis.set(redis_keys.RESTORE, _COPYING)
                    await redis_dump.delete_keys(redis)
                    await redis_dump.load_keys(redis, backup.keys)
                    await _prepare_game(settings, redis_url, backup)
                    await _copy_rows(source, target)
                    await _announce_commit(redis)
            await redis.delete(redis_keys.RESTORE)


async def _needs_copy(settings: Settings, redis: RedisClient, target: move.Target) -> bool:
    """Return False if an earlier restore was interrupted after its commit.

    Raises:
        ProgramError: a server holds a game.
    """
    mark = await redis.get(redis_keys.RESTORE)
    if await target.has_rows():
        if mark == _COMMITTING:
            typer.echo("An earlier restore has copied everything already.")
            return False
        raise ProgramError(
            "the database in DATABASE_URL holds a game already; name an empty database", 2
        )
    if mark is None and await redis_dump.has_game(redis):
        raise ProgramError(
            f"the Redis at {settings.redis_name} holds a game already; name an empty one in "
            "REDIS_URL",
            2,
        )
    return True


async def _copy_rows(source: Database, target: move.Target) -> None:
    """Copy all rows, and compare and print their counts."""
    async with source.reading() as sql:
        saved = await move.count_rows(sql)
    with Progress(disable=not Console().is_terminal) as progress:
        task = progress.add_task("Copying rows", total=sum(saved.values()))
        await target.copy_rows(source, partial(progress.advance, task))
    copied = await target.count_rows()
    typer.echo(f"{'rows':<16}{'backup':>12}{'PostgreSQL':>12}")
    for table, count in saved.items():
        typer.echo(f"{table:<16}{count:>12,}{copied[table]:>12,}")
    if copied != saved:
        raise ProgramError("the row counts differ; stop all that uses the database, and try again")


async def _announce_commit(redis: RedisClient) -> None:
    has_mark = await redis.set(redis_keys.RESTORE, _COMMITTING, xx=True)
    if not has_mark:
        raise ProgramError("Redis lost its data during the restore; run the same command again")


@contextmanager
def _explain_interruption() -> Iterator[None]:
    try:
        yield
    except errors.SERVER_ERRORS as error:
        raise ProgramError(
            f"a server failed during the restore ({errors.describe_error(error)}); correct that, "
            "and run the same command again"
        ) from None
