"""Claims updates from their queue, one chat at a time, and runs their handlers.

An admin's ``/pause`` or other control is stored as twin jobs: one in its place in the chat's group,
and one with a short delay in the chat's urgent group. The job that is handled first deletes its
twin. So the command keeps its order in a calm chat, and overtakes a backlog.
"""

import asyncio
import json
import math
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import groupby
from typing import Final
from weakref import WeakValueDictionary

from cachetools import TTLCache

from bot.telegram.admins import ChatAdmins
from bot.telegram.inbound.envelopes import Envelope, Kind, read_envelope
from bot.telegram.inbound.handlers import UpdateProcessor
from engine.lanes import Job, Submission, Worker, WorkerOptions
from engine.service.core import errors, updates
from engine.service.core.context import Services

_OPTIONS: Final = WorkerOptions(
    batch=100, concurrency=200, lease_ms=4_000, grace_ms=1_000, one_group=True
)
_OVERTAKE_AFTER_MS: Final = 200
_ITERATIONS_PER_UPDATE: Final = 4
"""Iterations of the event loop between two starts. On an idle loop they take microseconds.

This keeps each iteration short in a flood: a quiet room's guess needs dozens until its answer.
"""


def build_job(envelope: Envelope) -> Submission:
    lane = updates.lane_of_sender(envelope.sender_ref)
    if envelope.kind is Kind.MEMBERSHIP:
        lane = updates.MEMBERSHIP_LANE
    payload = json.dumps(envelope.update, separators=(",", ":")).encode()
    return Submission(updates.group_of_chat(envelope.chat_ref), envelope.job_id, payload, lane)


def build_urgent_copy(envelope: Envelope) -> Submission:
    return replace(
        build_job(envelope),
        group=updates.urgent_group_of_chat(envelope.chat_ref),
        job_id=envelope.urgent_job_id,
        delay_ms=_OVERTAKE_AFTER_MS,
    )


async def may_be_urgent(envelope: Envelope, admins: ChatAdmins) -> bool:
    """Whether an update gets an urgent copy. Its sender is verified when the copy runs."""
    if envelope.kind is not Kind.CONTROL:
        return False
    return await admins.may_be_admin(envelope.chat_ref, envelope.sender_ref)


class UpdateWorker(Worker):
    """The queue's ceiling is 1, so only one task in all processes handles a chat's updates."""

    def __init__(self, services: Services, processor: UpdateProcessor, admins: ChatAdmins) -> None:
        super().__init__(
            services.updates,
            self._handle_chat,
            _OPTIONS,
            is_transient=errors.is_transient,
            check_servers=services.check_servers,
        )
        self._queues = services.updates
        self._processor = processor
        self._admins = admins
        self._turn = asyncio.Lock()
        self._control_locks = WeakValueDictionary[int, asyncio.Lock]()
        self._handled = TTLCache[str, None](10_000, ttl=600)
        """Job IDs of the latest updates, so that a twin or a retried batch doesn't repeat them."""

    async def _handle_chat(self, jobs: list[Job]) -> None:
        """Handle a chat's updates in order. Adjacent presses of different players run together."""
        jobs = sorted(jobs, key=lambda job: job.seq)
        envelopes = [read_envelope(json.loads(job.payload)) for job in jobs]
        if updates.is_urgent(jobs[0].group):
            for envelope in envelopes:
                if await self._admins.is_admin(envelope.chat_ref, envelope.sender_ref):
                    await self._handle_control(envelope, twin=build_job(envelope))
            return
        weight = math.ceil(len(jobs) / _OPTIONS.batch)  # a claim grows with the chat's weight
        chat_turns = asyncio.Semaphore(weight)
        for sequences in _split_into_steps(envelopes):
            handling = [self._handle_in_order(each, chat_turns) for each in sequences]
            for error in await asyncio.gather(*handling, return_exceptions=True):
                if error is not None:
                    raise error

    async def _handle_in_order(
        self, envelopes: Sequence[Envelope], chat_turns: asyncio.Semaphore
    ) -> None:
        for envelope in envelopes:
            async with chat_turns, self._turn:  # updates start one at a time, and chats take turns
                for _ in range(_ITERATIONS_PER_UPDATE):
                    await asyncio.sleep(0)
            if await may_be_urgent(envelope, self._admins):
                await self._handle_control(envelope, twin=build_urgent_copy(envelope))
            else:
                await self._handle_once(envelope)

    async def _handle_control(self, envelope: Envelope, twin: Submission) -> None:
        """A twin that another process has claimed runs too. Its request ID makes it a duplicate."""
        async with self._control_locks.setdefault(envelope.chat_ref, asyncio.Lock()):
            await self._handle_once(envelope)
        await self._queues.of(twin.group).delete([twin.job_id])

    async def _handle_once(self, envelope: Envelope) -> None:
        job_id = envelope.job_id
        if job_id not in self._handled:
            await self._processor.process(envelope.update)
            self._handled[job_id] = None


def _split_into_steps(envelopes: Sequence[Envelope]) -> Iterator[Iterable[list[Envelope]]]:
    """Yield steps that must run one after another. The sequences of a step may run together."""
    for is_press, adjacent in groupby(envelopes, key=lambda envelope: envelope.is_press):
        sequences: dict[int | None, list[Envelope]] = defaultdict(list)
        for envelope in adjacent:
            presser = envelope.sender_ref if is_press else None
            sequences[presser].append(envelope)
        yield sequences.values()
