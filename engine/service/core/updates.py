"""The queue of updates, where the group is a chat and the lane is a sender.

Its IDs are Telegram's numbers, so storing an update needs no SQL. The payloads belong to the bot.
"""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final

from cachetools import LRUCache

from engine import ids
from engine.lanes import Partitions, State, Submission
from engine.service.core.context import Services

CHAT_CAP: Final = 10_000
"""Enough for 1,000 people who tap a guess at the same moment."""
REFUSED_GUESSES_CAP: Final = 300
"""Replaces ``CHAT_CAP`` for typed guesses that a paused or full room is going to refuse."""
ACCOUNT_CAP: Final = 1_000
"""The waiting updates of one account in all chats together."""
TOTAL_CAP: Final = 100_000
MEMBERSHIP_LANE: Final = ids.brand(ids.SENDER, 0)
"""Membership changes and migrations share a lane, so they keep their order."""
_URGENT_EXTRA: Final = 100
"""An admin at the cap can still pause a room."""
_MAX_SENDERS: Final = 10_000


def group_of_chat(chat_ref: int) -> str:
    return ids.brand(ids.INBOX, chat_ref)


def urgent_group_of_chat(chat_ref: int) -> str:
    """Return the group in which an admin's commands overtake the chat's backlog."""
    return ids.brand(ids.URGENT_INBOX, chat_ref)


def is_urgent(group: str) -> bool:
    return group.startswith(ids.URGENT_INBOX)


def lane_of_sender(sender_ref: int) -> str:
    return ids.brand(ids.SENDER, sender_ref)


@dataclass(slots=True)
class _Sender:
    """``depth`` is an upper bound of the sender's waiting updates in ``groups``."""

    depth: int = 0
    groups: set[str] = field(default_factory=set)


class AccountCaps:
    """Caps the waiting updates of each sender across chats. A queue's own caps are per group.

    Any process may handle an update, so this class only counts what its process enqueues. It asks
    the queue for the real depth when that count reaches the cap.
    """

    def __init__(self, queues: Partitions) -> None:
        self._queues = queues
        self._senders = LRUCache[str | None, _Sender](_MAX_SENDERS)

    async def admit(self, jobs: Sequence[Submission]) -> list[Submission]:
        """Return the jobs that are within their senders' caps. The caller must enqueue them."""
        counts_by_lane = Counter(job.lane for job in jobs)
        for lane, count in counts_by_lane.items():
            sender = self._senders.setdefault(lane, _Sender())
            if lane and sender.depth + count > ACCOUNT_CAP:
                depths = await self._queues.count_lane(lane, sender.groups)
                self._senders[lane] = _Sender(sum(depths.values()), set(depths))
        admitted = []
        for job in jobs:
            sender = self._senders.setdefault(job.lane, _Sender())
            cap = ACCOUNT_CAP + _URGENT_EXTRA if is_urgent(job.group) else ACCOUNT_CAP
            if sender.depth < cap:
                sender.depth += 1
                sender.groups.add(job.group)
                admitted.append(job)
        return admitted


async def has_updates_before(
    services: Services, chat_ref: int, time_ms: int, *states: State
) -> bool:
    """Whether a chat has an update in one of ``states`` that was stored before a time."""
    group = group_of_chat(chat_ref)
    for state in states:
        oldest_us = await services.updates.of(group).find_oldest_us(state, group)
        if oldest_us is not None and oldest_us < time_ms * 1_000:
            return True
    return False


async def delete_updates_of_account(services: Services, account_ref: int) -> None:
    """Delete an account's waiting updates in all chats."""
    lane = lane_of_sender(account_ref)
    for lanes in services.updates.queues:
        backlogged_groups = await lanes.count_waiting_by_group()
        for group in await lanes.count_lane(lane, backlogged_groups):
            await lanes.drain(group, lane)
            urgent_group = ids.rebrand(group, ids.URGENT_INBOX)  # its copies may be scheduled
            await services.updates.of(urgent_group).drain(urgent_group, lane)


async def list_drainable_updates(services: Services, chat_ref: int) -> list[str]:
    """Return the job IDs of a chat's waiting updates, without its membership changes."""
    group = group_of_chat(chat_ref)
    jobs = await services.updates.of(group).browse(State.WAITING, group, TOTAL_CAP)
    return [job.id for job in jobs if job.lane != MEMBERSHIP_LANE]
