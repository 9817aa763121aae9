"""Checks the database, the running processes and the backlog of the game."""

from collections import Counter
from contextlib import AsyncExitStack
from typing import Final, NamedTuple

from bot.cli.doctor.primaries import check_primaries
from bot.cli.doctor.report import Report, check_round_trip
from bot.composition.services import open_services
from bot.errors import ProgramError
from bot.monitoring.alerts import Alert, find_game_conditions
from bot.monitoring.health import Health
from bot.runtime import installation, queues
from bot.runtime.database import database_url, explain_ignored_option, open_database
from bot.runtime.redis_server import open_redis
from bot.settings import Settings
from bot.texts.operators import format_age, format_title
from bot.web.server import listen
from engine.lanes import RedisClient
from engine.service.core.context import Services
from engine.service.core.purge import find_size_advice
from engine.service.core.telemetry.heartbeat import Processes, ProcessEvent, read_processes
from engine.service.operators.backlogs import LATE_MS
from engine.service.operators.overview import list_late_rooms
from engine.service.operators.status import RoomStatus

_MAX_LATE_ROOMS: Final = 3


class Findings(NamedTuple):
    """What the database and Redis have stored about the bot account."""

    installation_id: str
    """Empty if the bot has never run, or if the database is unusable."""
    webhook_rejection: str | None
    """The error of ``setWebhook`` that a bot process has recorded."""


async def check_servers(
    report: Report, settings: Settings, redis_url: str | None, *, is_stopped: bool
) -> Findings:
    """Run the checks. ``redis_url`` is None if the embedded Valkey has no data or won't start."""
    async with AsyncExitStack() as stack:
        redis = None
        if redis_url:
            with report.catch_problem():
                redis = await stack.enter_async_context(open_redis(redis_url))
        installation_id = await _try_database(report, settings, redis)
        processes = Processes()
        if redis_url and redis is not None:
            with report.catch_problem():
                processes = await read_processes(redis)
                _check_processes(report, settings, processes, is_stopped=is_stopped)
                await check_primaries(report, settings, redis)
                partition_count = await queues.check_partition_count(redis, settings)
                # With another count, open_services() would overwrite the one that Redis has.
                if installation_id is not None and partition_count == settings.partitions:
                    await _check_services(report, settings, redis_url, processes.count)
    return Findings(installation_id or "", processes.webhook_rejection)


async def _try_database(
    report: Report, settings: Settings, redis: RedisClient | None
) -> str | None:
    """Like ``_check_database``, but return None if there is no usable database."""
    if settings.redis_url or settings.database_url or settings.data_dir.exists():
        with report.catch_problem():
            return await _check_database(report, settings, redis)
    return None


async def _check_database(report: Report, settings: Settings, redis: RedisClient | None) -> str:
    """Check the database and return the installation ID, or "" if the bot has never run."""
    url = database_url(settings)
    async with open_database(settings, url, is_migrating=False, redis=redis) as database:
        await database.check_integrity()
        server = await database.read_version()
        report.ok(f"{server}: {database.name} has the latest schema and accepts writes")
        if database.is_postgresql:
            await check_round_trip(report, server, database.read_version)
        for option in database.ignored_options:
            report.ok(f"the option {option} is ignored; {explain_ignored_option(option)}")
        if advice := find_size_advice(database):
            report.note(advice)
        identity = await installation.read_installation(database)
    return identity.id if identity else ""


def _check_processes(
    report: Report, settings: Settings, processes: Processes, *, is_stopped: bool
) -> None:
    if processes.webhook_rejection:
        report.problem(processes.webhook_rejection)
    # The heartbeat of a crashed process takes a minute to expire.
    roles = Counter[str]() if is_stopped else processes.roles
    if roles["bot"] and roles["worker"]:
        report.ok(f"bot processes: {roles['bot']}, worker processes: {roles['worker']}")
    else:
        report.problem(
            "the bot or worker process is not running; start `codemojex up`, or both `codemojex "
            "bot` and `codemojex worker`"
        )
    if settings.listen and not roles:
        with report.catch_problem():
            listen(settings.listen).close()


async def _check_services(
    report: Report, settings: Settings, redis_url: str, process_count: int
) -> None:
    async with open_services(settings, redis_url, database_url(settings)) as services:
        await _check_connections(report, settings, services, process_count)
        await _check_game(report, services)


async def _check_connections(
    report: Report, settings: Settings, services: Services, process_count: int
) -> None:
    limit = await services.database.read_connection_limit()
    if limit is None:
        return
    pool = settings.database_pool
    usage = (
        f"running processes can use up to {process_count * pool} of PostgreSQL's {limit} "
        "connections"
    )
    if (process_count + 1) * pool > limit:
        report.warn(
            f"{usage}, so another process could exceed the limit; raise max_connections or "
            f"CONNECTION LIMIT in PostgreSQL, or lower CODEMOJEX_DATABASE_POOL from {pool}"
        )
    else:
        report.ok(usage)


async def _check_game(report: Report, services: Services) -> None:
    """Report active alert conditions and rooms whose jobs are delayed."""
    snapshot = await Health(services).take_snapshot()
    if not snapshot.queues:
        raise ProgramError("reading the queues failed or took too long; see the Redis checks above")
    if snapshot.guesses.is_paused:
        report.problem("an operator has paused all rooms; run `codemojex resume --all`")
    conditions = find_game_conditions(snapshot)
    conditions.pop(Alert.WEBHOOK_FAILS, None)  # checked separately with the bot account
    # _check_processes() already reports missing processes, and a process that has just started may
    # not have recorded any activity yet.
    if len(snapshot.processes.roles) < 2 or ProcessEvent.START in snapshot.processes.events:
        del conditions[Alert.NO_BOT], conditions[Alert.NO_WORKER]
    alerts = [alert for alert, holds in conditions.items() if holds]
    for alert in alerts:
        report.problem(f"{alert.problem} {alert.remedy}")
    late_rooms = await list_late_rooms(
        services, snapshot.updates, snapshot.guesses, _MAX_LATE_ROOMS
    )
    for room in late_rooms:
        _report_late_room(report, room)
    if not alerts:
        report.ok(f"no room is over {LATE_MS // 1_000} s behind, unless it is paused or throttled")
        report.ok("no delayed replies or dead-lettered guesses")


def _report_late_room(report: Report, room: RoomStatus) -> None:
    for name, backlog in (("guesses", room.guesses), ("updates", room.updates)):
        if backlog.is_late:
            report.problem(
                f"{room.id} {format_title(room.title, room.thread_id)} "
                f"is {format_age(backlog.oldest_ms)} behind "
                f"({backlog.reason}): {backlog.waiting:,} {name} waiting, "
                f"{backlog.in_flight} in flight"
            )
