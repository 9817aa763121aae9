"""Checks that each Redis primary is close, writable and durable."""

from functools import partial
from typing import Any, Final

from redis.exceptions import ResponseError

from bot.cli.doctor.report import Report, check_clock, check_round_trip
from bot.runtime import queues
from bot.runtime.durability import (
    HIDDEN_POLICY_FIX,
    PERSISTENCE_FIX,
    Durability,
    check_replicas,
    judge_durability,
    read_sync_policy,
)
from bot.settings import Settings
from engine import redis_keys
from engine.lanes import RedisClient
from engine.lanes.server import Server

_MAY_REWRITE_SCRIPT: Final = "#!lua flags=no-writes\nreturn redis.acl_check_cmd('BGREWRITEAOF')"


async def check_primaries(report: Report, settings: Settings, redis: RedisClient) -> None:
    """Check each primary that holds a queue, and the number of its replicas."""
    updates = queues.build_update_queues(redis, settings, settings.partitions)
    guesses = queues.build_guess_queues(redis, settings, settings.partitions)
    messages = queues.build_message_queues(redis, settings.partitions)
    reports_replicas = True
    for primary in queues.find_primaries(redis, updates, guesses, messages):
        server, (seconds, _) = await primary.run(("INFO",), ("TIME",))
        reports_replicas &= "connected_slaves" in server
        name = _name_server(server)
        if primary.node_name:
            name += f" at {primary.node_name}"
        check_clock(report, name, seconds)
        await check_round_trip(report, name, partial(primary.run, ("TIME",)))
        await _check_persistence(report, settings, primary, name, server)
        if server.get("aof_enabled"):
            await _check_rewrite(report, redis, primary, name)
        await _check_redis_writable(report, primary, name)
    await check_replicas(redis, settings.redis_replicas)
    if settings.redis_replicas and not reports_replicas:
        report.warn(
            "can't verify the number of Redis replicas; check it in your provider's console"
        )
    else:
        report.ok(f"Redis has enough replicas ({settings.redis_replicas} needed)")


async def _check_persistence(
    report: Report, settings: Settings, primary: Server, name: str, server: dict[str, Any]
) -> None:
    report_risk = report.warn if settings.redis_may_lose_guesses else report.problem
    durability = judge_durability(server, await read_sync_policy(primary))
    if durability is Durability.VOLATILE:
        report_risk(f"{name} may lose guesses; {PERSISTENCE_FIX}")
        return
    if durability is Durability.HIDDEN_POLICY:
        report_risk(f"can't verify that {name} syncs every write to disk; {HIDDEN_POLICY_FIX}")
    elif durability is Durability.UNSYNCED:
        report_risk(
            f"{name} can lose guesses in a crash; set `appendfsync always` in its configuration"
        )
    if "aof_enabled" not in server or "maxmemory_policy" not in server:
        report.warn(
            f"can't verify the persistence and eviction settings of {name}; look them up in your "
            f"provider's console. If they are unsafe, {PERSISTENCE_FIX}"
        )
    elif durability is Durability.DURABLE:
        report.ok(f"{name} persists queued guesses to disk")


async def _check_rewrite(report: Report, redis: RedisClient, primary: Server, name: str) -> None:
    """Check that purges can rewrite the append-only file, without starting a rewrite."""
    problem = f"{name} refuses BGREWRITEAOF, so data deleted by /deleteme stays on its disk"
    is_refused = bool(await redis.exists(redis_keys.REFUSED_REWRITE))
    try:
        (is_permitted,) = await primary.run(("EVAL", _MAY_REWRITE_SCRIPT, 0))
    except ResponseError:  # the server has removed or renamed the command
        is_refused = True
    else:
        if not is_permitted:
            report.problem(f"{problem}; add `+bgrewriteaof` to the ACL of the user in REDIS_URL")
            return
    if is_refused:
        report.warn(f"{problem}; allow that command, or ask your provider to")


async def _check_redis_writable(report: Report, primary: Server, name: str) -> None:
    try:
        await primary.check_writable()
    except ResponseError as error:
        report.problem(
            f"{name} rejects writes ({error}); check its maxmemory setting and free disk space"
        )
    else:
        report.ok(f"{name} accepts writes")


def _name_server(server: dict[str, Any]) -> str:
    if "valkey_version" in server:
        return f"Valkey {server['valkey_version']}"
    return f"Redis {server.get('redis_version', '')}".strip()
