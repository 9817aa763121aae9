"""Starts the embedded Valkey or connects to Redis, and explains why a server is unusable."""

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager
from typing import Any, Final

from redis.asyncio.sentinel import MasterNotFoundError
from redis.exceptions import AuthenticationError, NoPermissionError, ResponseError

from bot.errors import ProgramError
from bot.runtime.valkey import aof, embedded
from bot.settings import Settings
from bot.settings.fields import ENCODE_PASSWORD
from engine import redis_keys
from engine.lanes import REDIS_ERRORS, RedisClient, clients
from engine.lanes.server import COMMON_TAG, Server
from engine.service.core.tasks import repeat

_PERMISSION_SCRIPT: Final = "#!lua flags=no-writes\nreturn redis.call('TIME')"


def has_redis(settings: Settings) -> bool:
    """Return whether REDIS_URL is set, or the embedded Valkey has run in the data directory."""
    return settings.redis_url is not None or (settings.data_dir / aof.FOLDER).exists()


@contextmanager
def redis_server(settings: Settings) -> Iterator[tuple[str, embedded.EmbeddedValkey | None]]:
    """Yield the Redis URL and the embedded server, which is None if REDIS_URL is set."""
    if settings.redis_url is not None:
        yield settings.redis_url.get_secret_value(), None
        return
    with embedded.EmbeddedValkey(settings.data_dir, binary=settings.find_valkey_server()) as server:
        yield server.url, server


async def watch_server(server: embedded.EmbeddedValkey | None, stop: asyncio.Event) -> None:
    """Monitor the embedded Valkey until ``stop`` is set.

    Raises:
        ProgramError: If the server exits or stops responding, or its socket file is deleted.
    """
    await repeat(_check_server, 0.5, stop, server, fatal=ProgramError)


async def _check_server(server: embedded.EmbeddedValkey | None) -> None:
    if server is not None:
        await asyncio.to_thread(server.check_reachable)


@asynccontextmanager
async def open_redis(url: str) -> AsyncIterator[RedisClient]:
    """Connect to Redis in standalone, Sentinel or Cluster mode.

    Raises:
        ProgramError: If the server is unavailable, unsupported or misconfigured.
    """
    async with AsyncExitStack() as stack:
        try:
            client = await stack.enter_async_context(clients.connect(url))
            (server,) = await Server(client, COMMON_TAG).run(("INFO",))
            _check_redis(server)
            await _check_permissions(client)
        except REDIS_ERRORS as error:
            raise ProgramError(_explain_redis_error(error)) from None
        yield client


async def _check_permissions(redis: RedisClient) -> None:
    """Check that the Redis ACL allows scripts, all our key prefixes and pub/sub.

    New ACL users have no access to pub/sub channels by default.
    """
    key = redis_keys.PERMISSION_CHECK
    await Server(redis, COMMON_TAG).run(
        ("EVAL", _PERMISSION_SCRIPT, 2, key, f"emq:{key}"), ("PUBLISH", key, "")
    )
    await redis.exists(redis_keys.UNTAGGED_PERMISSION_CHECK)


def _explain_redis_error(error: Exception) -> str:
    reason = str(error)
    is_unauthorized = isinstance(error, AuthenticationError) or "authenticat" in reason.lower()
    if isinstance(error, MasterNotFoundError):
        if is_unauthorized:
            return (
                "Redis Sentinel rejected the password; add ?sentinel_password=PASSWORD to "
                f"REDIS_URL, and {ENCODE_PASSWORD}"
            )
        return (
            f"no sentinel reports a running primary ({reason}); check the hosts in REDIS_URL, and "
            "compare the service name with the output of `valkey-cli -p 26379 sentinel masters`"
        )
    if isinstance(error, clients.SentinelRefusedError):
        return (
            f"Sentinel refuses to list the replicas ({reason}), so a failover could lose guesses; "
            "give its user the ACL rule `+sentinel|replicas`"
        )
    if is_unauthorized:
        return (
            f"cannot use Redis ({reason}); add the password to REDIS_URL, as in "
            f"redis://[USER]:PASSWORD@HOST:6379/0, and {ENCODE_PASSWORD}"
        )
    if isinstance(error, NoPermissionError) or "ACL" in reason or "can't run" in reason:
        return (
            f"the user in REDIS_URL lacks a permission ({reason}); give it the ACL rules "
            "`+@all -@dangerous +info +config|get +bgrewriteaof ~* &*`"
        )
    if "unknown command" in reason:
        return (
            f"the server in REDIS_URL does not support a required command ({reason}); remove the "
            "rename-command directive, or use a server that supports INFO, scripts and pub/sub"
        )
    if isinstance(error, ResponseError):
        return (
            f"the server in REDIS_URL rejects commands ({reason}); check its log or, for a hosted "
            "service, the limits of your plan"
        )
    if "CERTIFICATE_VERIFY_FAILED" in reason:
        return (
            f"cannot verify the Redis TLS certificate ({reason}); use the host name in the "
            "certificate, and add ?ssl_ca_certs=/PATH/ca.pem to REDIS_URL. If the provider offers "
            "no CA file, ?ssl_cert_reqs=none encrypts without verifying"
        )
    return (
        f"cannot use Redis ({reason}); start it, or correct REDIS_URL (use rediss:// for TLS and "
        "redis:// otherwise)"
    )


def _check_redis(server: dict[str, Any]) -> None:
    """Raise ``ProgramError`` if INFO shows a sentinel, a replica or an unsupported version."""
    if "sentinel_masters" in server:
        raise ProgramError(
            "REDIS_URL points to a sentinel; use the format "
            "redis+sentinel://HOST:26379,HOST:26379/NAME"
        )
    version = str(server.get("redis_version", "7"))  # managed servers may omit any field
    if "valkey_version" not in server and int(version.partition(".")[0]) < 7:
        raise ProgramError(
            f"Redis {version} in REDIS_URL is too old; upgrade it to 7 or newer, or to Valkey"
        )
    if server.get("role", "master") != "master":
        raise ProgramError("REDIS_URL points to a read-only replica; point it to the primary")
