"""Checks the settings, file permissions and disk space of this machine."""

import os
import shlex
import shutil
import stat
from contextlib import suppress
from pathlib import Path
from typing import Final
from urllib.parse import parse_qsl

from rich import filesize

from bot.cli.doctor.report import Report
from bot.errors import ProgramError
from bot.monitoring import public_url
from bot.runtime.database import SQLITE_FILE
from bot.settings import Settings
from bot.settings.env_file import ENV_FILE
from bot.settings.model import PREFIX, SETTING_NAMES
from bot.settings.typos import find_unknown_variables, find_unprefixed_variables, reject_misspelt

_MIN_FREE_BYTES: Final = 100_000_000


def check_permissions(report: Report, settings: Settings) -> None:
    """Warn about files with secrets that other users can read."""
    for path, secrets in _list_secret_files(settings).items():
        with suppress(OSError):  # the file may not exist
            status = path.stat()
            problem = f"other users can read {secrets} in {path}"
            if status.st_uid != os.geteuid():  # not our file: chmod could lock the bot out
                if status.st_mode & stat.S_IROTH:
                    report.warn(
                        f"{problem}; restrict read access to the user or group that runs the bot"
                    )
            elif status.st_mode & (stat.S_IRGRP | stat.S_IROTH):
                fix = shlex.join(["chmod", "go-rwx", str(path.absolute())])
                report.warn(f"{problem}; run `{fix}`")


def _list_secret_files(settings: Settings) -> dict[Path, str]:
    """Map each path that contains sensitive data to a description of that data."""
    files = {ENV_FILE: "the bot token and passwords"}
    home = settings.for_up().data_dir
    if settings.redis_url is None or settings.database_url is None:
        files[home] = "player data"
    database = settings.sqlite_file or home / SQLITE_FILE
    for suffix in ("", "-wal"):
        files[Path(f"{database}{suffix}")] = "the secret codes of open rounds"
    for url in filter(None, (settings.redis_url, settings.database_url)):
        _, _, query = url.get_secret_value().rpartition("?")
        for option, value in parse_qsl(query):
            if option in {"ssl_keyfile", "sslkey"}:
                files[Path(value)] = "the private key"
    return files


async def check_host(report: Report, settings: Settings) -> None:
    """Check the settings, the public URL and the free disk space."""
    with report.catch_problem():
        _check_variables(report)
    if settings.ceiling_warning:
        report.warn(settings.ceiling_warning)
    with report.catch_problem():
        settings.check_addresses()
        report.ok(f"the update mode is {settings.update_mode}")
        if settings.public_url:
            await check_public_url(report, f"{settings.public_url}/")
    _check_valkey_server(report, settings)
    _check_disks(report, settings)


def _check_valkey_server(report: Report, settings: Settings) -> None:
    """Only warn, because a running bot may have found the program on its own PATH."""
    if settings.redis_url is None:
        try:
            settings.find_valkey_server()
        except ProgramError as error:
            report.warn(str(error))


def _check_variables(report: Report) -> None:
    reject_misspelt(*SETTING_NAMES)
    for name in find_unknown_variables():
        report.problem(f"{name} is not a setting; docs/configuration.md lists the valid names")
    for name in find_unprefixed_variables():
        report.note(f"{name} is ignored; if it is meant for the bot, rename it to {PREFIX}{name}")


async def check_public_url(report: Report, url: str) -> None:
    """Request the Mini App. A failure is only a warning, as some hosts can't reach themselves."""
    reason = await public_url.find_error(url)
    if reason is None:
        report.ok(f"the Mini App responds at {url}")
        return
    report.warn(
        f"the Mini App doesn't respond at {url} ({reason}); check that the bot and the proxy are "
        "running, the certificate is valid, and this URL is forwarded to CODEMOJEX_LISTEN"
    )


def _check_disks(report: Report, settings: Settings) -> None:
    database = settings.sqlite_file
    if database is not None:
        _check_disk(report, database.parent, database)
    if settings.redis_url is None or settings.database_url is None:
        _check_disk(report, settings.data_dir, settings.data_dir / SQLITE_FILE)


def _check_disk(report: Report, folder: Path, database: Path) -> None:
    if not folder.exists():
        return
    needed_bytes = _MIN_FREE_BYTES
    if database.exists():
        needed_bytes += 2 * database.stat().st_size  # VACUUM needs up to twice the file size
    free_bytes = shutil.disk_usage(folder).free
    free_space = f"the disk containing {folder} has {filesize.decimal(free_bytes)} free"
    if free_bytes < needed_bytes:
        report.problem(
            f"{free_space}; free up space until at least {filesize.decimal(needed_bytes)} is "
            "available"
        )
    else:
        report.ok(free_space)
