"""Notices when this process can't reach Telegram, so that other workers can send its messages."""

import asyncio
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

from telegram import Bot
from telegram.error import BadRequest, NetworkError, TelegramError

from engine import redis_keys
from engine.lanes import REDIS_ERRORS, RedisClient, write_even_if_full
from engine.retries import UnreachableError, log_outage
from engine.service.core.tasks import cancel_on_stop, repeat

_CHECK_S: Final = 0.5
_PROBE_AFTER_S: Final = 3
"""Longer than the wait after a gateway's error, so that a single one needs no probe."""
_PROBE_TIMEOUT_S: Final = 5
_HELP_S: Final = 2
"""How often a worker checks whether another one has lost Telegram."""
_DOUBT_MS: Final = 10_000
_REACHED_MS: Final = 3_000
_PROBLEM: Final = "cannot reach Telegram"


class Reachability:
    """A process is cut off if its calls get no answer, and a probe gets none either.

    Telegram may hold a call for seconds, and an overloaded process reads its answers late. Neither
    is cut off, because any answer counts.

    A call that hangs is abandoned only if another worker reaches Telegram meanwhile. Its message
    may then be repeated, so in an outage of all workers it is better to wait for the answer.
    """

    def __init__(self, redis: RedisClient, bot: Bot) -> None:
        self._redis = redis
        self._bot = bot
        self._calls: set[asyncio.Timeout] = set()
        self._silent_since_s: float | None = None
        self.is_cut_off = False

    def check(self) -> None:
        """Raise ``UnreachableError`` while this process is cut off. Does no I/O."""
        if self.is_cut_off:
            raise UnreachableError(_PROBLEM)

    @asynccontextmanager
    async def watch_call(self) -> AsyncIterator[None]:
        """Note whether the block's call to Telegram gets an answer.

        Raises:
            UnreachableError: the call was abandoned. It may have had its effect.
        """
        call = asyncio.timeout(None)
        self._calls.add(call)
        if self._silent_since_s is None:
            self._silent_since_s = time.monotonic()
        try:
            async with call:
                yield
        except TimeoutError:
            if call.expired():
                raise UnreachableError(_PROBLEM) from None
            raise
        except TelegramError as error:
            if not is_network_failure(error):
                self._record_answer(has_other_calls=len(self._calls) > 1)
            raise
        else:
            self._record_answer(has_other_calls=len(self._calls) > 1)
        finally:
            self._calls.remove(call)

    async def run(self, stop: asyncio.Event) -> None:
        await asyncio.gather(
            cancel_on_stop(repeat(self._probe_if_silent, _CHECK_S, stop), stop),
            cancel_on_stop(repeat(self._probe_for_other_workers, _HELP_S, stop), stop),
        )

    def _record_answer(self, *, has_other_calls: bool) -> None:
        self.is_cut_off = False
        self._silent_since_s = time.monotonic() if has_other_calls else None

    async def _probe_if_silent(self) -> None:
        silent_since_s = self._silent_since_s
        if silent_since_s is None or time.monotonic() - silent_since_s < _PROBE_AFTER_S:
            return
        is_reached_by_others = await self._ask_other_workers()
        is_reached = await self._probe()
        has_other_answer = self._silent_since_s != silent_since_s
        if is_reached or has_other_answer:
            return
        if self.is_cut_off and is_reached_by_others:
            self._abandon_calls()
        self.is_cut_off = True
        todo = "check this machine's network and any proxy; the worker continues by itself"
        log_outage("telegram_unreachable", todo=todo)

    async def _probe(self) -> bool:
        """Return whether Telegram answers."""
        try:
            await self._bot.get_me(read_timeout=_PROBE_TIMEOUT_S)
        except TelegramError as error:
            if is_network_failure(error):
                return False
        self._record_answer(has_other_calls=bool(self._calls))
        return True

    async def _ask_other_workers(self) -> bool:
        """Return whether another worker has just reached Telegram. Ask only if a call hangs."""
        if not self._calls:
            return False
        try:
            await self._set_flag(redis_keys.TELEGRAM_IN_DOUBT, _DOUBT_MS)
            return bool(await self._redis.exists(redis_keys.TELEGRAM_REACHED))
        except REDIS_ERRORS:
            return False

    async def _probe_for_other_workers(self) -> None:
        if not await self._redis.exists(redis_keys.TELEGRAM_IN_DOUBT):
            return
        if await self._probe():
            await self._set_flag(redis_keys.TELEGRAM_REACHED, _REACHED_MS)

    async def _set_flag(self, key: str, ttl_ms: int) -> None:
        await write_even_if_full(self._redis, "SET", key, "", "PX", ttl_ms)

    def _abandon_calls(self) -> None:
        for call in self._calls:
            if not call.expired():
                call.reschedule(0)


def is_network_failure(error: BaseException) -> bool:
    """Whether the network or a gateway failed. The library counts ``BadRequest`` among those."""
    return isinstance(error, NetworkError) and not isinstance(error, BadRequest)
