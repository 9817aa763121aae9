"""Limits and helpers for the update queue, which has a group per chat and a lane per sender.

Group and lane IDs are derived from Telegram IDs, so enqueueing an update needs no database query.
Each payload is a sanitized Telegram update, as JSON.
"""

import json
from collections import defaultdict
from collections.abc import Iterable
from typing import Any, Final

from engine import ids
from engine.lanes import Lanes, Record, State
from engine.service.core.context import Services
from engine.service.core.queues.update_metadata import UpdateMetadata
from engine.service.core.raw_updates import find_content, locate_update

BATCH: Final = 100
"""Maximum number of updates claimed in one batch."""
JOBS_PER_CYCLE: Final = 16
"""Updates per round-robin cycle. A higher value saves round trips but delays other chats."""
TOTAL_CAP: Final = 100_000
SHARED_LANE: Final = ids.brand(ids.SENDER, 0)
"""Keeps updates from different senders in order: membership changes, and the urgent group."""


def group_of_chat(tg_chat_id: int) -> str:
    """Return the queue group ID for regular updates from a chat."""
    return ids.brand(ids.INBOX, tg_chat_id)


def urgent_group_of_chat(tg_chat_id: int) -> str:
    """Return the ID of the group in which commands that change a round bypass the backlog."""
    return ids.brand(ids.URGENT_INBOX, tg_chat_id)


def is_urgent(group: str) -> bool:
    """Return whether a queue group ID was created by ``urgent_group_of_chat``."""
    return group.startswith(ids.URGENT_INBOX)


def lane_of_sender(tg_sender_id: int) -> str:
    """Return the lane ID for a sender, which is the same in every chat."""
    return ids.brand(ids.SENDER, tg_sender_id)


def _ordered_group_of_chat(tg_chat_id: int) -> str:
    is_private = tg_chat_id > 0
    return group_of_chat(tg_chat_id) if is_private else urgent_group_of_chat(tg_chat_id)


async def count_ordered_updates(services: Services, tg_chat_id: int) -> int:
    """Count the updates that keep Telegram's order: an urgent group, or all of a private chat."""
    group = _ordered_group_of_chat(tg_chat_id)
    depth = await services.updates.of(group).inspector.depth(group)
    return depth.total


async def read_ordered_updates(services: Services, tg_chat_id: int) -> list[dict[str, Any]]:
    """Return the first ``Capacity.waiting`` ordered updates of a chat, and those being handled."""
    if not await count_ordered_updates(services, tg_chat_id):
        return []
    group = _ordered_group_of_chat(tg_chat_id)
    inspector = services.updates.of(group).inspector
    payloads = {}
    counts = {State.WAITING: services.capacity.waiting, State.IN_FLIGHT: BATCH}
    for state, count in counts.items():  # jobs move in this direction
        for job in await inspector.browse(state, group, count):
            payloads[job.id] = job.payload
    return [json.loads(payload) for payload in payloads.values()]


async def has_update_before(services: Services, tg_chat_id: int, time_ms: int) -> bool:
    """Return whether an unhandled update could still change what happens at a given time."""
    for update in await read_ordered_updates(services, tg_chat_id):
        metadata = UpdateMetadata.read(find_content(update))
        if (metadata.sent_ms or metadata.received_ms or time_ms) < time_ms:
            return True
    return False


async def delete_updates_of_account(services: Services, tg_user_id: int) -> None:
    """Delete all queued updates from a user, in every chat."""
    lane = lane_of_sender(tg_user_id)
    for lanes in services.updates.queues:
        backlogged_groups = await lanes.inspector.count_waiting_by_group()
        for group in await lanes.inspector.count_lane(lane, backlogged_groups):
            await lanes.drain(group, lane)
        for group in filter(is_urgent, backlogged_groups):
            await _delete_urgent_updates(lanes, group, tg_user_id)


async def _delete_urgent_updates(lanes: Lanes, group: str, tg_user_id: int) -> None:
    for state in (State.WAITING, State.SCHEDULED):
        for job in await lanes.inspector.browse(state, group, TOTAL_CAP):
            content = find_content(json.loads(job.payload))
            if content.get("from", {}).get("id") == tg_user_id:
                await lanes.drain_by_id([job.id])


async def list_drainable_updates(services: Services, tg_chat_id: int) -> list[Record]:
    """Return the queued updates of a chat, excluding membership changes and urgent ones."""
    group = group_of_chat(tg_chat_id)
    jobs = await services.updates.of(group).inspector.browse(State.WAITING, group, TOTAL_CAP)
    return [job for job in jobs if job.lane != SHARED_LANE]


def group_by_topic(jobs: Iterable[Record]) -> defaultdict[int, list[Record]]:
    """Group the queued updates of a chat by thread ID."""
    by_topic = defaultdict(list)
    for job in jobs:
        _, thread_id = locate_update(json.loads(job.payload)) or (0, 0)
        by_topic[thread_id].append(job)
    return by_topic
