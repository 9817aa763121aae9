"""Deletes guesses after the retention period, and the oldest rows of chats that store too many."""

import asyncio
import random
from collections.abc import Awaitable, Callable
from itertools import batched
from typing import Final

from engine.game.days import DAY_MS, HOUR_MS
from engine.ids import ChatId
from engine.retries import is_set_within
from engine.service.core import purge
from engine.service.core.context import Services
from engine.store import privacy, quotas
from engine.store.statements import Connection

MAX_GUESSES: Final = 1_000_000
"""Guesses per chat, which allows 11,000 a day for the default retention period."""
MAX_ROUNDS: Final = 100_000
MAX_STANDINGS: Final = 1_000_000
"""Rows per chat with the totals of a player in a round. They are deleted with the oldest rounds."""
_CHECKS_PER_QUOTA: Final = 100
"""On average, a chat is checked whenever it has added this fraction of a quota."""
_PAGE_ROWS: Final = 500
_PAUSE_S: Final = 0.05
"""The delay between pages, so that other rooms can write. It allows 10,000 deletions per second."""

_SampleRow = Callable[[Connection, str, int], Awaitable[quotas.Sample | None]]


class _Sampler:
    """Finds the chats that add many rows to a table, by reading new rows at random intervals."""

    def __init__(self, services: Services, sample_row: _SampleRow) -> None:
        self._services = services
        self._sample_row = sample_row
        self._cursor = ""
        self._restart_ms = 0

    async def find_growing_chats(self, quota: int, stop: asyncio.Event) -> set[ChatId]:
        """Sample the rows that were added since the last call."""
        now_ms = self._services.clock.now_ms()
        # Start over regularly, because a guess from a long backlog is stored behind the cursor.
        if now_ms >= self._restart_ms:
            self._cursor = ""
            self._restart_ms = now_ms + HOUR_MS
        chat_ids = set()
        while not stop.is_set():
            offset = random.randint(0, 2 * quota // _CHECKS_PER_QUOTA)  # noqa: S311 - not a secret
            async with self._services.database.reading() as sql:
                sample = await self._sample_row(sql, self._cursor, offset)
            if sample is None:
                break
            self._cursor = sample.key
            chat_ids.add(sample.chat_id)
            await asyncio.sleep(0)  # SQLite reads block the event loop
        return chat_ids


class Retention:
    """Limits the age and number of stored guesses. Leaderboard totals are unaffected."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._last_guess = ""
        self._guesses = _Sampler(services, quotas.sample_guess)
        self._rounds = _Sampler(services, quotas.sample_round)
        self._chat_ids_to_check: set[ChatId] = set()

    async def delete_expired(self) -> bool:
        """Delete one page of guesses past their retention period. Return True if more may remain.

        Each call continues from the previous page, so guesses that can't be deleted yet don't block
        the ones after them.
        """
        before_ms = self._services.clock.now_ms() - self._services.guess_days * DAY_MS
        async with self._services.database.transaction() as sql:
            page = await privacy.delete_old_guesses(sql, before_ms, self._last_guess)
        if page.deleted_count:
            await self._schedule_purge()
        self._last_guess = page.cursor
        return bool(self._last_guess)

    async def delete_excess(self, stop: asyncio.Event) -> bool:
        """Delete a batch of rows from each chat beyond a quota. Return True if more may remain."""
        self._chat_ids_to_check |= await self._guesses.find_growing_chats(MAX_GUESSES, stop)
        self._chat_ids_to_check |= await self._rounds.find_growing_chats(MAX_ROUNDS, stop)
        has_more = False
        for chat_id in list(self._chat_ids_to_check):
            if stop.is_set():
                break
            async with self._services.contain_failure("chat_not_trimmed", chat_id=chat_id):
                has_more_guesses = await self._trim_guesses(chat_id, stop)
                has_more_rounds = await self._trim_rounds(chat_id, stop)
                if has_more_guesses or has_more_rounds:
                    has_more = True
                else:
                    self._chat_ids_to_check.remove(chat_id)
        return has_more

    async def _trim_guesses(self, chat_id: ChatId, stop: asyncio.Event) -> bool:
        """Delete a batch of excess guesses. Return True if the chat is far beyond its quota."""
        database = self._services.database
        job_ids = await quotas.find_excess_guesses(database, chat_id, MAX_GUESSES)
        if job_ids:
            await self._schedule_purge()
        for page in batched(job_ids, _PAGE_ROWS, strict=False):
            if await is_set_within(stop, _PAUSE_S):
                break
            async with database.transaction() as sql:
                await quotas.delete_guesses(sql, page)
        return len(job_ids) > quotas.count_batch(MAX_GUESSES) // 2

    async def _trim_rounds(self, chat_id: ChatId, stop: asyncio.Event) -> bool:
        """Delete a batch of excess rounds. Return True if the chat is far beyond its quota."""
        database = self._services.database
        round_ids = await quotas.find_excess_rounds(database, chat_id, MAX_ROUNDS, MAX_STANDINGS)
        if round_ids:
            await self._schedule_purge()
        for page in batched(round_ids, _PAGE_ROWS, strict=False):
            has_rows = True
            while has_rows and not await is_set_within(stop, _PAUSE_S):
                async with database.transaction() as sql:
                    has_rows = await quotas.delete_some_rounds(sql, page)
        return len(round_ids) > quotas.count_batch(MAX_ROUNDS) // 2

    async def _schedule_purge(self) -> None:
        await purge.schedule_expiry_purge(self._services, self._services.clock.now_ms())
