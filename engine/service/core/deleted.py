"""Keeps requests that were waiting during /deleteme from storing the account again.

A deletion drops the user's queued updates, but can't reach those that a process has already
claimed. It therefore records its time, and a handler compares that with when its request arrived.
"""

from collections.abc import Sequence
from typing import Final

from engine import redis_keys
from engine.game.days import HOUR_MS
from engine.lanes import write_even_if_full
from engine.lanes.server import read_keys
from engine.service.core.context import Services
from engine.store.bans import hash_account

TTL_MS: Final = HOUR_MS
"""The record must expire before the purge that follows a deletion. See ``purge.py``."""


class AccountDeletedError(Exception):
    """The sender deleted their data after making the request, so it must be dropped silently."""


async def record_deletion(services: Services, tg_user_id: int) -> None:
    """Invalidate the requests that a user has made so far. Call this before deleting their data."""
    key = _build_key(tg_user_id)
    await write_even_if_full(services.redis, "SET", key, services.clock.now_ms(), "PX", TTL_MS)


async def read_deletion_times(services: Services, tg_user_ids: Sequence[int]) -> list[int]:
    """Return when each user deleted their data, in ``QueueClock.now_ms`` time, or 0 if unknown."""
    keys = [_build_key(tg_user_id) for tg_user_id in tg_user_ids]
    found = await read_keys(services.redis, keys)
    return [int(found[key] or 0) for key in keys]


async def check_not_deleted(
    services: Services, tg_user_id: int | None, received_ms: int | None
) -> None:
    """Check that a request arrived after its sender's last deletion.

    Call this at the end of the transaction that stores the sender. A later deletion then waits for
    that transaction's row locks. Anonymous requests and those without an arrival time always pass.

    Raises:
        AccountDeletedError: If the request is older than the deletion.
    """
    if tg_user_id is None or received_ms is None:
        return
    (deleted_ms,) = await read_deletion_times(services, [tg_user_id])
    if received_ms < deleted_ms:
        raise AccountDeletedError


def _build_key(tg_user_id: int) -> str:
    return redis_keys.deleted_account(hash_account(tg_user_id))
