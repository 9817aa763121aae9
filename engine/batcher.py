"""Combines concurrent requests into batches."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence


class Batcher[K, V]:
    """Batches concurrent requests. Those that arrive while a batch is running go in the next one.

    ``run`` takes up to ``limit`` requests and returns their results in order. If it raises, the
    exception propagates to every caller in the batch. Cancelling one caller does not affect the
    others. If all callers are cancelled, ``run`` is cancelled too, so that it can't reconnect a
    client that was just closed.

    This is the DataLoader pattern: https://github.com/graphql/dataloader#batching
    """

    def __init__(self, run: Callable[[list[K]], Awaitable[list[V]]], limit: int) -> None:
        self._run = run
        self._limit = limit
        self._requests: list[tuple[K, asyncio.Future[V]]] = []
        self._task: asyncio.Task[None] | None = None
        self._callers = 0

    async def __call__(self, request: K) -> V:
        loop = asyncio.get_running_loop()
        future: asyncio.Future[V] = loop.create_future()
        self._requests.append((request, future))
        if self._task is None or self._task.done():
            # Use a separate task, so that the batch continues if the first caller is cancelled.
            self._task = loop.create_task(self._run_batches(self._requests))
        self._callers += 1
        try:
            return await future
        finally:
            self._callers -= 1
            if not self._callers:
                await self._cancel_batches()

    async def _cancel_batches(self) -> None:
        task = self._task
        self._task = None
        self._requests.clear()
        self._requests = []  # use a new list, so the cancelled task can't pick up new requests
        if task is not None and task.cancel():
            await asyncio.wait([task])

    async def _run_batches(self, requests: list[tuple[K, asyncio.Future[V]]]) -> None:
        while requests:
            batch = requests[: self._limit]
            del requests[: self._limit]
            await self._run_batch(batch)

    async def _run_batch(self, batch: list[tuple[K, asyncio.Future[V]]]) -> None:
        try:
            values = await self._run([request for request, _ in batch])
        except Exception as error:  # noqa: BLE001 - re-raised in every caller
            for _, future in batch:
                if not future.done():
                    future.set_exception(error)
            return
        for (_, future), value in zip(batch, values, strict=True):
            if not future.done():
                future.set_result(value)


async def gather[T](calls: Sequence[Awaitable[T]]) -> list[T]:
    """Like ``asyncio.gather``, but await a single call directly, which saves starting a task."""
    if len(calls) == 1:
        return [await calls[0]]
    return await asyncio.gather(*calls)
