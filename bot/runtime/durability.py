"""Checks that Redis keeps accepted guesses through a crash or a failover."""

from contextlib import suppress
from enum import Enum, auto
from typing import Any, Final, cast

from redis.exceptions import ResponseError

from bot.errors import ExitCode, ProgramError
from bot.runtime import queues
from bot.runtime.redis_server import open_redis
from bot.settings import Settings
from engine.lanes import RedisClient, clients
from engine.lanes.server import Server

PERSISTENCE_FIX: Final = (
    "run `CONFIG SET appendonly yes appendfsync always maxmemory-policy noeviction`, wait until "
    "INFO shows aof_rewrite_in_progress:0 and aof_rewrite_scheduled:0, and then add `appendonly "
    "yes`, `appendfsync always` and `maxmemory-policy noeviction` to the Redis configuration. "
    "Enabling appendonly only there discards all data at the next restart"
)

HIDDEN_POLICY_FIX: Final = (
    "let the user in REDIS_URL run `CONFIG GET appendfsync`, with the ACL rule `+config|get`. If "
    "you can't, check as an admin or in your provider's console that it is `always`"
)


class Durability(Enum):
    """Whether a Redis primary keeps accepted guesses through a crash."""

    DURABLE = auto()
    VOLATILE = auto()
    """It evicts keys, or has no append-only file."""
    UNSYNCED = auto()
    """It replies before a write is on the disk."""
    HIDDEN_POLICY = auto()
    """It doesn't show ``appendfsync``."""


def judge_durability(server: dict[str, Any], policy: str | None) -> Durability:
    """Judge a primary by its INFO reply and the result of ``read_sync_policy``.

    The INFO reply may omit any field.
    """
    may_evict = server.get("maxmemory_policy", "noeviction") != "noeviction"
    if may_evict or server.get("aof_enabled") == 0:
        return Durability.VOLATILE
    if policy is None:
        return Durability.HIDDEN_POLICY
    return Durability.DURABLE if policy == "always" else Durability.UNSYNCED


async def read_sync_policy(primary: Server) -> str | None:
    """Return the value of ``appendfsync``, or None if the server hides it, as hosted ones do."""
    with suppress(ResponseError):
        (options,) = await primary.run(("CONFIG GET", "appendfsync"))
        return cast("str | None", options.get("appendfsync"))
    return None


async def check_persistence(settings: Settings) -> None:
    """Check that the server in REDIS_URL keeps accepted guesses, unless the operator opts out.

    Raises:
        ProgramError: If Redis is unusable, or a primary evicts keys or doesn't show that it syncs
            each write.
    """
    if settings.redis_url is None or settings.redis_may_lose_guesses:
        return
    async with open_redis(settings.redis_url.get_secret_value()) as redis:
        verdicts = await _judge_primaries(redis, settings)
    if verdicts & {Durability.VOLATILE, Durability.UNSYNCED}:
        raise ProgramError(
            "the server in REDIS_URL can lose accepted guesses, because it evicts keys, or has no "
            f"append-only file that it syncs with every write; {PERSISTENCE_FIX}. If your hosting "
            "plan doesn't allow these settings, accept the risk with "
            "CODEMOJEX_REDIS_MAY_LOSE_GUESSES=true",
            ExitCode.USAGE,
        )
    if Durability.HIDDEN_POLICY in verdicts:
        raise ProgramError(
            "the server in REDIS_URL can lose accepted guesses unless it syncs every write, and it "
            f"hides that setting; {HIDDEN_POLICY_FIX}, and accept the risk with "
            "CODEMOJEX_REDIS_MAY_LOSE_GUESSES=true",
            ExitCode.USAGE,
        )


async def _judge_primaries(redis: RedisClient, settings: Settings) -> set[Durability]:
    """Judge each combination of an INFO reply and a sync policy.

    In a cluster, we can't tell which reply and which policy come from the same node.
    """
    servers = await clients.describe_primaries(redis)
    updates = queues.build_update_queues(redis, settings, settings.partitions)
    guesses = queues.build_guess_queues(redis, settings, settings.partitions)
    verdicts: set[Durability] = set()
    for primary in queues.find_primaries(redis, updates, guesses):
        policy = await read_sync_policy(primary)
        verdicts.update(judge_durability(server, policy) for server in servers)
    return verdicts


async def check_replicas(redis: RedisClient, needed: int) -> None:
    """Check that each Redis primary has enough connected replicas to acknowledge writes.

    Raises:
        ProgramError: If a primary has fewer than ``needed`` replicas.
    """
    primaries = await clients.describe_primaries(redis)
    found = min(server.get("connected_slaves", needed) for server in primaries)
    if found < needed:
        raise ProgramError(
            f"CODEMOJEX_REDIS_REPLICAS is {needed}, but Redis has {found} replicas; add replicas "
            "or lower the setting"
        )
