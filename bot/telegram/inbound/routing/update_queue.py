"""Queues updates for ``UpdateWorker``: everything that the fast path for guesses can't handle."""

import asyncio
import json
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import count
from typing import Final

from cachetools import TTLCache

from bot.quotas import Quota
from bot.telegram.client.admins import ChatAdmins
from bot.telegram.inbound.parsing.envelopes import Envelope, UpdateKind
from bot.telegram.inbound.routing.rejections import RejectedUpdates
from engine.lanes import NO_CAP, Submission
from engine.service.core import updates
from engine.service.core.context import Services
from engine.service.core.metrics import ExceededLimit
from engine.service.play.validation import Route

_FOR_HANDLERS: Final = (Route.UPDATE_QUEUE, Route.REJECTED)
REJECTED_GUESSES_BURST: Final = 300
"""Large, because the fast path also rejects guesses that follow a /resume that is still queued."""
_REJECTED_GUESSES: Final = f"2 per second burst {REJECTED_GUESSES_BURST}"
"""The allowance of rejected guesses per chat that reach a handler and get a reply.

A reply costs several times as much CPU time as scoring, so without this limit a pause would make a
flood more expensive.
"""


class UpdateQueue:
    """Adds updates to the queue. Admin commands get priority; membership changes are uncapped."""

    def __init__(self, services: Services, admins: ChatAdmins) -> None:
        self._queues = services.updates
        self._admins = admins
        self._rejected = RejectedUpdates(services)
        self._allowance = Quota(_REJECTED_GUESSES, services.metrics, ExceededLimit.REJECTED_GUESSES)
        self._reserve_used = TTLCache[tuple[int, int], Iterator[int]](10_000, ttl=60)
        """Counts the admin commands sent to a full group, by chat and sender."""

    async def enqueue(self, routes: Mapping[Envelope, Route]) -> None:
        """Enqueue the updates that need a handler, in order, unless a queue limit is reached.

        Rejected guesses beyond the chat's allowance are dropped too, but without a notice.
        """
        envelopes = [each for each in routes if routes[each] in _FOR_HANDLERS]
        if not envelopes:
            return
        memberships = [each for each in envelopes if each.kind is UpdateKind.MEMBERSHIP]
        await self._queues.enqueue_many(map(build_job, memberships), cap=NO_CAP, lane_cap=NO_CAP)

        urgent = await self._find_urgent(envelopes)
        rejected = await self._enqueue_urgent(urgent)
        for command in urgent:  # it may resume the game, which makes the rejected guesses valid
            self._allowance.reset(command.tg_chat_id)

        prioritized = {*memberships, *urgent}
        others = [each for each in envelopes if each not in prioritized]
        others = [each for each in others if self._spend_allowance(each, routes[each])]
        stored = await self._queues.enqueue_many(map(build_job, others))
        rejected += [each for each in others if each.job_id not in stored]
        self._rejected.report(rejected, ExceededLimit.INBOX_FULL)

    def _spend_allowance(self, envelope: Envelope, route: Route) -> bool:
        """Return False for a rejected guess that exceeds the allowance of its chat."""
        return route is not Route.REJECTED or self._allowance.try_spend(envelope.tg_chat_id)

    async def _enqueue_urgent(self, envelopes: Sequence[Envelope]) -> list[Envelope]:
        """Enqueue admin commands in the urgent group of each chat, and return any rejected.

        A full group still accepts a few commands per sender, so a flood can't lock out an admin.
        They join the same lane as the others, so they can't overtake an earlier command.
        """
        jobs = map(_build_urgent_job, envelopes)
        stored = await self._queues.enqueue_many(jobs, lane_cap=updates.URGENT_CAP)
        overflow = [each for each in envelopes if each.urgent_job_id not in stored]
        jobs = map(_build_urgent_job, filter(self._try_use_reserve, overflow))
        stored = await self._queues.enqueue_many(jobs, cap=NO_CAP, lane_cap=NO_CAP)
        return [each for each in overflow if each.urgent_job_id not in stored]

    def _try_use_reserve(self, command: Envelope) -> bool:
        sender = command.tg_chat_id, command.tg_sender_id
        counter = self._reserve_used.setdefault(sender, count())
        return next(counter) < updates.RESERVED_ADMIN_COMMANDS

    async def _find_urgent(self, envelopes: Sequence[Envelope]) -> list[Envelope]:
        """Return admin commands, except from known non-admins. Uses one Redis call per chat."""
        commands = [each for each in envelopes if each.kind is UpdateKind.ADMIN_COMMAND]
        senders_by_chat = defaultdict(set)
        for command in commands:
            senders_by_chat[command.tg_chat_id].add(command.tg_sender_id)
        lookups = [
            self._admins.find_known_non_admins(tg_chat_id, tg_sender_ids)
            for tg_chat_id, tg_sender_ids in senders_by_chat.items()
        ]
        found = await asyncio.gather(*lookups)
        non_admins = dict(zip(senders_by_chat, found, strict=True))
        return [each for each in commands if each.tg_sender_id not in non_admins[each.tg_chat_id]]


def build_job(envelope: Envelope) -> Submission:
    """Build the queue job for an update, with the chat as its group and the sender as its lane.

    All membership changes in a chat share one lane, which keeps them in order.
    """
    lane = updates.lane_of_sender(envelope.tg_sender_id)
    if envelope.kind is UpdateKind.MEMBERSHIP:
        lane = updates.SHARED_LANE
    payload = json.dumps(envelope.update, separators=(",", ":")).encode()
    group = updates.group_of_chat(envelope.tg_chat_id)
    return Submission(group=group, lane=lane, job_id=envelope.job_id, payload=payload)


def _build_urgent_job(envelope: Envelope) -> Submission:
    group = updates.urgent_group_of_chat(envelope.tg_chat_id)
    return replace(
        build_job(envelope), group=group, lane=updates.SHARED_LANE, job_id=envelope.urgent_job_id
    )
