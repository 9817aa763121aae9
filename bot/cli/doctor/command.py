"""The ``doctor`` command, which checks Redis, the database, the bot account and the settings."""

import asyncio
import platform
from contextlib import ExitStack
from importlib.metadata import version
from typing import Annotated

import typer

from bot.backup.formats import require_zstandard
from bot.cli.doctor.account import check_telegram
from bot.cli.doctor.chat import check_chat
from bot.cli.doctor.host import (
    check_host,
    check_permissions,
)
from bot.cli.doctor.report import Report
from bot.cli.doctor.servers import (
    check_servers,
)
from bot.cli.servers import find_or_start_redis
from bot.errors import ExitCode, ProgramError
from bot.settings import Settings, load_settings
from bot.settings.typos import reject_misspelt


def _parse_chat(text: str) -> int:
    try:
        return int(text)
    except ValueError:
        raise ProgramError(
            f"{text!r} is not a chat ID; use the numeric Telegram ID, such as -1001234567890. For "
            "a supergroup, copy a message link and prefix its first number with -100",
            ExitCode.USAGE,
        ) from None


def doctor(
    tg_chat_id: Annotated[
        int | None,
        typer.Option(
            "--chat",
            metavar="ID",
            parser=_parse_chat,
            help="Check only this chat, by sending, editing and deleting a test board.",
        ),
    ] = None,
    topic_id: Annotated[
        int | None,
        typer.Option(
            "--topic", metavar="ID", min=1, help="Forum topic for --chat. Defaults to General."
        ),
    ] = None,
) -> None:
    """Check a running or stopped installation for problems and suggest fixes.

    The exit code is 1 if there is a problem.
    """
    reject_misspelt("TELEGRAM_TOKEN", "REDIS_URL", "DATABASE_URL")
    report = Report()
    if tg_chat_id is not None:
        asyncio.run(check_chat(report, load_settings(), tg_chat_id, topic_id))
        report.note("to check whether the bot is running, run `doctor` without --chat")
    elif topic_id is not None:
        raise ProgramError("--topic requires --chat; pass the chat ID of the forum", ExitCode.USAGE)
    else:
        _check_installation(report)
    if report.has_problems:
        raise typer.Exit(ExitCode.FAILURE)


def _check_installation(report: Report) -> None:
    report.ok(f"Codemojex {version('codemojex')}, Python {platform.python_version()}")
    with report.catch_problem():
        require_zstandard()
    settings = load_settings()
    check_permissions(report, settings)
    try:
        settings.check_disk()
    except ProgramError as error:
        report.problem(str(error))
        return  # the other checks would create a database on that disk
    settings = settings.for_up()
    with ExitStack() as stack:
        redis_url, is_stopped = None, True
        with report.catch_problem():
            redis_url, is_stopped = stack.enter_context(find_or_start_redis(settings))
        asyncio.run(_check_all(report, settings, redis_url, is_stopped=is_stopped))


async def _check_all(
    report: Report, settings: Settings, redis_url: str | None, *, is_stopped: bool
) -> None:
    await check_host(report, settings)
    findings = await check_servers(report, settings, redis_url, is_stopped=is_stopped)
    with report.catch_problem():
        await check_telegram(report, settings, findings)
