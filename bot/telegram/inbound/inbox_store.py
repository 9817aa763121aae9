"""Keeps the inbox's unfinished updates, in memory and in a Redis hash."""

import asyncio
import json
import time
from collections import Counter
from dataclasses import dataclass, field
from typing import Final

from bot.telegram.api import Json
from bot.telegram.inbound.envelopes import Envelope, read_envelope
from engine import redis_keys
from engine.lanes import RedisClient
from engine.lanes.server import Server
from engine.retries import retry_forever
from engine.service.core.errors import is_outage
from engine.service.operators.inbox import INBOX_TTL_S

_SCAN_SIZE: Final = 5_000


@dataclass(eq=False, slots=True)
class Pending:
    """An unfinished update. ``body`` is JSON text, which needs much less memory than a dict."""

    number: int
    envelope: Envelope
    body: bytes
    may_be_saved: bool = False
    is_done: bool = False
    arrived_at: float = field(default_factory=time.monotonic)
    handling: asyncio.Lock = field(default_factory=asyncio.Lock)

    @property
    def hash_field(self) -> bytes:
        return b"%020d" % self.number


class InboxStore:
    """``pending`` has the updates by number, and ``depths`` counts them by tenant.

    ``replicas`` is how many Redis replicas must confirm a save.
    """

    def __init__(self, redis: RedisClient, replicas: int) -> None:
        self.pending: dict[int, Pending] = {}
        self.depths: Counter[int] = Counter()
        self.newest = 0
        self._redis = redis
        self._server = Server(redis, redis_keys.INBOX)
        self._replicas = replicas
        self._unsaved: list[Pending] = []
        self._saving = asyncio.Lock()

    async def load(self) -> None:
        """Replace the updates in memory with those in Redis."""
        entries = self._redis.hscan_iter(redis_keys.INBOX, count=_SCAN_SIZE)
        saved = {int(number): body async for number, body in entries}
        self.pending.clear()
        self.depths.clear()
        self._unsaved = []
        self.newest = max([time.time_ns(), *saved])
        for number, body in sorted(saved.items()):
            envelope = read_envelope(json.loads(body))
            self._remember(Pending(number, envelope, body, may_be_saved=True))

    def add(self, envelope: Envelope, update: Json) -> Pending:
        self.newest += 1
        pending = Pending(self.newest, envelope, json.dumps(update).encode())
        self._remember(pending)
        self._unsaved.append(pending)
        return pending

    async def save_unfinished(self) -> None:
        async with self._saving:
            fields: list[str | bytes] = []
            for pending in self._unsaved:
                if not pending.is_done:
                    pending.may_be_saved = True
                    fields += [pending.hash_field, pending.body]
            if fields:
                save = ("HSET", redis_keys.INBOX, *fields)
                expire = ("EXPIRE", redis_keys.INBOX, INBOX_TTL_S)
                await self._server.run_replicated(self._replicas, save, expire)
            self._unsaved = []

    async def delete(self, *finished: Pending) -> None:
        """Delete updates, and retry while Redis is unavailable. Idempotent."""
        async with self._saving:  # a save that has begun may include them
            fields = [pending.hash_field for pending in finished if pending.may_be_saved]
        if fields:
            retry = retry_forever(is_outage, "update_not_deleted")
            await retry(self._server.run, ("HDEL", redis_keys.INBOX, *fields))
        for pending in finished:
            self._forget(pending)

    def _remember(self, pending: Pending) -> None:
        self.pending[pending.number] = pending
        self.depths.update(pending.envelope.tenants)

    def _forget(self, pending: Pending) -> None:
        if self.pending.pop(pending.number, None) is None:
            return
        for tenant in pending.envelope.tenants:
            self.depths[tenant] -= 1
            if not self.depths[tenant]:
                del self.depths[tenant]
