"""Claims updates from their queue, one chat at a time, and runs their handlers.

An admin's ``/pause`` or other control is one job in the chat's urgent group, so it overtakes the
chat's backlog. A control also goes there while its sender's rights are unknown.
"""

import asyncio
import json
import math
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import compress, groupby
from typing import Final

from cachetools import TTLCache

from bot.telegram.admins import ChatAdmins
from bot.telegram.inbound.envelopes import Envelope, Kind, read_envelope
from bot.telegram.inbound.handlers import UpdateProcessor
from bot.telegram.inbound.pacer import StartPacer, WaitForTurn
from engine.lanes import Job, PartitionWorkers, Submission, WorkerOptions
from engine.service.core import errors, requests, updates
from engine.service.core.context import Services
from engine.service.core.metrics import Rejection

_OPTIONS: Final = WorkerOptions(
    batch=100, concurrency=200, lease_ms=4_000, grace_ms=1_000, one_group=True
)


def build_job(envelope: Envelope) -> Submission:
    lane = updates.lane_of_sender(envelope.sender_ref)
    if envelope.kind is Kind.MEMBERSHIP:
        lane = updates.MEMBERSHIP_LANE
    payload = json.dumps(envelope.update, separators=(",", ":")).encode()
    return Submission(updates.group_of_chat(envelope.chat_ref), envelope.job_id, payload, lane)


def build_urgent_job(envelope: Envelope) -> Submission:
    group = updates.urgent_group_of_chat(envelope.chat_ref)
    return replace(build_job(envelope), group=group, job_id=envelope.urgent_job_id)


class UpdateWorker(PartitionWorkers):
    """The queue's ceiling is 1, so only one task in all processes handles a chat's updates."""

    def __init__(self, services: Services, processor: UpdateProcessor, admins: ChatAdmins) -> None:
        super().__init__(
            services.updates,
            self._handle_claim,
            _OPTIONS,
            is_transient=errors.is_transient,
            check_servers=services.check_servers,
        )
        self._services = services
        self._processor = processor
        self._admins = admins
        self._pacer = StartPacer()
        self._handled = TTLCache[str, None](10_000, ttl=600)
        """Job IDs of the latest updates, so that a retried batch doesn't repeat them."""

    async def _handle_claim(self, jobs: list[Job]) -> None:
        jobs = sorted(jobs, key=lambda job: job.seq)
        envelopes = [read_envelope(json.loads(job.payload)) for job in jobs]
        if updates.is_urgent(jobs[0].group):
            await self._handle_controls(jobs, envelopes)
        else:
            await self._handle_chat(envelopes)

    async def _handle_controls(self, jobs: Sequence[Job], envelopes: Sequence[Envelope]) -> None:
        """Run the admins' controls in order. Members' controls join the chat's backlog."""
        sender_refs = {envelope.sender_ref for envelope in envelopes}
        non_admins = await self._admins.find_non_admins(envelopes[0].chat_ref, sender_refs)
        may_run = [envelope.sender_ref not in non_admins for envelope in envelopes]
        if non_admins and len(jobs) == _OPTIONS.batch:
            # The claim is full, so an admin's earlier control may still wait. Let a later claim
            # run them all in order.
            await self._services.updates.of(jobs[0].group).release(compress(jobs, may_run))
        else:
            for envelope in compress(envelopes, may_run):
                await self._handle_once(envelope)
                # Store the key of a refused control too: a repeated /resume must not end a pause.
                await requests.mark_processed(self._services, envelope.request_id)
        await self._move_to_backlog([each for each in envelopes if each.sender_ref in non_admins])

    async def _move_to_backlog(self, envelopes: Sequence[Envelope]) -> None:
        stored = await self._services.updates.enqueue_many(map(build_job, envelopes))
        if refused_count := len(envelopes) - len(stored):
            self._services.metrics.count_rejection(Rejection.INBOX_FULL, refused_count)

    async def _handle_chat(self, envelopes: Sequence[Envelope]) -> None:
        """Handle a chat's updates in order. Adjacent presses of different players run together."""
        weight = math.ceil(len(envelopes) / _OPTIONS.batch)  # a claim grows with the weight
        wait_for_turn = self._pacer.build_waiter(weight)
        for sequences in _split_into_steps(envelopes):
            handling = [self._handle_in_order(each, wait_for_turn) for each in sequences]
            for error in await asyncio.gather(*handling, return_exceptions=True):
                if error is not None:
                    raise error

    async def _handle_in_order(
        self, envelopes: Sequence[Envelope], wait_for_turn: WaitForTurn
    ) -> None:
        for envelope in envelopes:
            await wait_for_turn()
            await self._handle_once(envelope)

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
