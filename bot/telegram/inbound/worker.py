"""Claims updates from their queue, one chat at a time, and runs their handlers.

An admin's ``/pause`` or other control is stored twice: in its place in the chat's group, and with a
short delay in the chat's urgent group. The job that is claimed first deletes the other. So the
command keeps its order in a calm chat, and overtakes a backlog.
"""

import asyncio
import json
import math
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from bot.telegram.inbound.envelopes import Envelope, Kind, read_envelope
from bot.telegram.inbound.handlers import UpdateProcessor
from engine.lanes import Job, Submission, Worker, WorkerOptions
from engine.service.core import updates
from engine.service.core.context import Services
from engine.service.core.errors import is_transient

_OPTIONS: Final = WorkerOptions(
    batch=32, concurrency=200, lease_ms=4_000, grace_ms=1_000, one_group=True
)
_OVERTAKE_AFTER_MS: Final = 200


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


class UpdateWorker(Worker):
    """The queue's ceiling is 1, so only one task in all processes has a chat's updates."""

    def __init__(self, services: Services, processor: UpdateProcessor) -> None:
        super().__init__(
            services.updates,
            self._handle_chat,
            _OPTIONS,
            is_transient=is_transient,
            check_servers=services.check_servers,
        )
        self._queues = services.updates
        self._processor = processor
        self._turn = asyncio.Lock()

    async def _handle_chat(self, jobs: list[Job]) -> None:
        """Handle a chat's messages in order, and beside them each player's presses in order."""
        is_urgent = updates.is_urgent(jobs[0].group)
        sequences: dict[int | None, list[Envelope]] = defaultdict(list)
        for job in jobs:
            envelope = read_envelope(json.loads(job.payload))
            if is_urgent and not await self._is_from_admin(envelope):
                continue
            if envelope.kind is Kind.CONTROL:
                await self._delete_twin(envelope, is_urgent=is_urgent)
            presser = envelope.sender_ref if envelope.is_press else None
            sequences[presser].append(envelope)
        weight = math.ceil(len(jobs) / _OPTIONS.batch)  # a claim grows with the chat's weight
        chat_turns = asyncio.Semaphore(weight)
        handling = [self._handle_in_order(each, chat_turns) for each in sequences.values()]
        for error in await asyncio.gather(*handling, return_exceptions=True):
            if error is not None:
                raise error

    async def _handle_in_order(
        self, envelopes: Sequence[Envelope], chat_turns: asyncio.Semaphore
    ) -> None:
        for envelope in envelopes:
            # One update starts in each iteration of the event loop, and chats take turns. This
            # keeps iterations short: a quiet room's guess needs dozens of them until its answer.
            async with chat_turns, self._turn:
                await asyncio.sleep(0)
            await self._processor.process(envelope.update)

    async def _is_from_admin(self, envelope: Envelope) -> bool:
        if envelope.sender_ref == envelope.chat_ref:  # an anonymous admin, or a private chat
            return True
        admins = await self._processor.admins.fetch(envelope.chat_ref)
        return admins is not None and envelope.sender_ref in admins

    async def _delete_twin(self, envelope: Envelope, *, is_urgent: bool) -> None:
        """If the twin is in flight too, both run. The request ID makes the second a duplicate."""
        if not self._processor.admins.may_be_admin(envelope.chat_ref, envelope.sender_ref):
            return
        twin = build_job(envelope) if is_urgent else build_urgent_copy(envelope)
        await self._queues.of(twin.group).delete([twin.job_id])
