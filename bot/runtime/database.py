"""Opens the database, migrates or checks its schema, and explains why it is unusable."""

import os
import sqlite3
import ssl
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path
from typing import Final

import asyncpg
import structlog
import typer

from bot.errors import ExitCode, ProgramError
from bot.runtime.installation import check_installation, read_installation
from bot.runtime.redis_server import has_redis, open_redis, redis_server
from bot.runtime.valkey import embedded
from bot.settings import Settings
from bot.settings.fields import ENCODE_PASSWORD
from engine.lanes import RedisClient
from engine.store.database import Database
from engine.store.errors import DATABASE_ERRORS, find_database_error
from engine.store.primary import LIMIT_ADVICE, is_over_limit
from engine.store.sqlite import CorruptFileError
from engine.store.urls import build_sqlite_url
from migrations.schema import has_newest_schema, is_exposed_to_data_api, read_revision
lazy from bot.runtime import old_taps
lazy from migrations.run import check_schema, upgrade  # slow, and rarely necessary

_MIN_SQLITE_VERSION: Final = (3, 35)  # added RETURNING: https://sqlite.org/lang_returning.html

_LAST_WITH_QUEUED_TAPS: Final = "0017"
"""The schema revision of 0.21.0. See ``old_taps.py``."""

SQLITE_FILE: Final = "codemojex.sqlite"

_log = structlog.get_logger(__name__)


def database_url(settings: Settings) -> str:
    """Return DATABASE_URL or, if unset, the URL of the SQLite file in the data directory."""
    if settings.database_url is not None:
        return settings.database_url.get_secret_value()
    return build_sqlite_url(settings.data_dir.absolute() / SQLITE_FILE)


def find_sqlite_file(settings: Settings) -> Path | None:
    """Return the path of the database, which may not exist yet, or None for PostgreSQL."""
    if settings.database_url is not None:
        return settings.sqlite_file
    return settings.data_dir.absolute() / SQLITE_FILE


@asynccontextmanager
async def connect_database(url: str, pool_size: int = 1) -> AsyncIterator[Database]:
    """Connect to a database without checking its schema or writing to it.

    Raises:
        ProgramError: If the database is unavailable, too old or not UTF-8 encoded, or if its hosts
            include two primaries.
    """
    if url.startswith("sqlite") and sqlite3.sqlite_version_info < _MIN_SQLITE_VERSION:
        raise ProgramError(
            f"Codemojex needs SQLite 3.35 or newer, but this Python has {sqlite3.sqlite_version}; "
            "use another Python build, or point DATABASE_URL to a PostgreSQL database"
        )
    database = Database(url, pool_size=pool_size)
    try:
        with _explain_errors(database):
            await _check_encoding(database)
            await _reject_split_brain(database)
        yield database
    finally:
        await database.close()


@asynccontextmanager
async def open_database(
    settings: Settings, url: str, *, is_migrating: bool, redis: RedisClient | None = None
) -> AsyncIterator[Database]:
    """Connect to the database and migrate or check its schema.

    Raises:
        ProgramError: If the database is unavailable, read-only, too old or not UTF-8 encoded, or
            belongs to a different installation than the token or ``redis``.
        WrongSchemaError: If the schema doesn't match this version.
    """
    async with connect_database(url, settings.database_pool) as database:
        for option in database.ignored_options:
            todo = explain_ignored_option(option)
            _log.warning("database_option_ignored", option=option, todo=todo)
        with _explain_errors(database):
            await check_installation(settings, database, redis)  # never migrate the wrong database
            if settings.database_url is None and url == database_url(settings):
                embedded.make_data_dir(settings.data_dir)
            if is_migrating and "" < await read_revision(database) <= _LAST_WITH_QUEUED_TAPS:
                await _move_old_taps(settings, redis)
            await _prepare_schema(database, is_migrating=is_migrating)
            await database.check_writable()
        yield database


async def _move_old_taps(settings: Settings, redis: RedisClient | None) -> None:
    if redis is not None:
        await old_taps.move_to_journal(redis, settings)
    elif has_redis(settings):  # `migrate` needs Redis for nothing else
        with redis_server(settings) as (url, _):
            async with open_redis(url) as client:
                await old_taps.move_to_journal(client, settings)


async def reject_abandoning_game(settings: Settings) -> None:
    """Prevent startup on an empty external database while SQLite still contains game data.

    This usually means that the operator set DATABASE_URL but forgot to move the data.

    Raises:
        ProgramError: If DATABASE_URL points to an unused database and the data directory contains
            an existing installation.
    """
    file = settings.data_dir.absolute() / SQLITE_FILE
    if settings.database_url is None or not os.access(file, os.R_OK):
        return
    if await _find_bot_id(database_url(settings)):
        return
    if not await find_sqlite_bot_id(file.parent):
        return
    raise ProgramError(
        f"the database in DATABASE_URL is empty, but {file.parent} contains game data; to move it, "
        "run `REDIS_URL= DATABASE_URL= codemojex backup game.zip` and `codemojex restore game.zip` "
        "(see docs/deployment.md#move-to-postgresql). To start from scratch, move or rename that "
        "directory",
        ExitCode.USAGE,
    )


async def find_sqlite_bot_id(data_dir: Path) -> int | None:
    """Return the bot that has used the SQLite file in a data directory, if any. Creates no file."""
    return await _find_bot_id(build_sqlite_url(data_dir / SQLITE_FILE))


async def _find_bot_id(url: str) -> int | None:
    async with connect_database(url) as database:
        with _explain_errors(database):
            installation = await read_installation(database)
    return installation.tg_bot_id if installation else None


@contextmanager
def _explain_errors(database: Database) -> Iterator[None]:
    try:
        yield
    except (*DATABASE_ERRORS, OSError) as error:
        raise ProgramError(_explain(error, database.name)) from error


async def _check_encoding(database: Database) -> None:
    if not database.is_postgresql:
        return
    encoding = await database.read_setting("server_encoding")
    if encoding != "UTF8":
        raise ProgramError(
            f"the database {database.name} has the encoding {encoding}, but emoji need UTF-8; run "
            "`CREATE DATABASE NAME ENCODING 'UTF8' LOCALE 'C' TEMPLATE template0`, and use the new "
            "database in DATABASE_URL"
        )


async def _reject_split_brain(database: Database) -> None:
    if await database.has_several_primaries():
        raise ProgramError(
            f"more than one host of {database.name} is a primary (split brain); stop the old "
            "primary and keep it offline until it is rebuilt as a standby"
        )


def explain_ignored_option(option: str) -> str:
    """Return the suggested fix for an unsupported option in ``DATABASE_URL``."""
    if option == "channel_binding":
        return "to verify the server, set sslrootcert=system in DATABASE_URL instead"
    return "remove it from DATABASE_URL, or correct its name; docs/hosting.md lists the options"


async def _prepare_schema(database: Database, *, is_migrating: bool) -> None:
    """Migrate or check the schema, depending on ``is_migrating``, and keep its tables private."""
    if is_migrating:
        await database.check_integrity()
    is_newest = await has_newest_schema(database)
    if is_newest and await is_exposed_to_data_api(database):
        is_migrating = True  # a restored dump lacks the revocations that end each migration run
    needs_lock = is_migrating and database.is_postgresql  # another process may be migrating
    if is_newest and not needs_lock:
        return
    if is_migrating and not is_newest:
        typer.echo("Creating or upgrading the database ...")
    if is_migrating:
        await upgrade(database)
    else:
        await check_schema(database)


def _explain(error: Exception, database: str) -> str:
    """Return an error message with a suggested fix for a failure to open the database."""
    if isinstance(error, CorruptFileError):
        return str(error)
    cause = find_database_error(error)
    reason = str(cause) or type(cause).__name__
    if isinstance(cause, asyncpg.InvalidPasswordError):
        return (
            f"{database} rejected the login ({reason}); check DATABASE_URL, and {ENCODE_PASSWORD}"
        )
    if isinstance(cause, asyncpg.InsufficientPrivilegeError):
        return (
            f"the user in DATABASE_URL lacks permission to modify {database} ({reason}); connect "
            "as the owner of its tables, or GRANT CREATE ON SCHEMA public TO that user"
        )
    if isinstance(
        cause, asyncpg.ReadOnlySQLTransactionError | asyncpg.TargetServerAttributeNotMatched
    ):
        return f"{database} is read-only; promote it, or point DATABASE_URL to the primary"
    if isinstance(cause, asyncpg.LockNotAvailableError):
        return f"{database} is locked, perhaps by a backup; run `codemojex migrate` again later"
    if isinstance(cause, ssl.SSLCertVerificationError) or "root certificate" in reason:
        return (
            f"cannot verify the certificate of {database} ({reason.splitlines()[0]}); use the host "
            "name in the certificate, and set sslrootcert=/PATH/ca.pem in DATABASE_URL, or "
            "sslrootcert=system for a public CA"
        )
    if is_over_limit(cause):
        return f"cannot connect to {database} ({reason}): {LIMIT_ADVICE}"
    if "unsupported startup parameter" in reason:
        return (
            f"the connection pooler at {database} rejected an option ({reason}); remove it from "
            "DATABASE_URL"
        )
    if isinstance(cause, sqlite3.Error):
        return (
            f"cannot use the database {database} ({reason}); check that its directory exists, has "
            "free space and is writable by this user, and that no other program locks the file"
        )
    return f"cannot use the database {database} ({reason}); start it, or correct DATABASE_URL"
