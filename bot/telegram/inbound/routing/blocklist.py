"""Drops the updates of groups that an operator has blocked."""

import asyncio
from typing import Final

from bot.telegram.client.api import Json, is_supergroup
from engine.service.core import tasks
from engine.service.core.context import Services
from engine.service.core.raw_updates import find_chat_id
from engine.service.core.telemetry.metrics import ExceededLimit
from engine.service.operators import blocks

_INTERVAL_S: Final = 1
_IDLE_INTERVAL_S: Final = 5
"""The interval while no group is blocked and no updates arrive."""


class Blocklist:
    """This process's copy of the blocked groups.

    Attributes:
        groups_to_leave: The IDs of newly blocked groups, and of blocked supergroups that the bot
            is still a member of. ``GroupLeaver`` empties this set.
    """

    def __init__(self, services: Services) -> None:
        self._services = services
        self._current_ids: dict[int, int] = {}
        self._has_traffic = False
        self.groups_to_leave: Final[set[int]] = set()

    async def run(self, stop: asyncio.Event) -> None:
        """Follow the changes that operators make, until ``stop`` is set."""
        await tasks.repeat(self.refresh, _IDLE_INTERVAL_S, stop, busy_s=_INTERVAL_S)

    async def refresh(self) -> bool:
        """Read the blocked groups from the database. Return whether to do so again soon."""
        current_ids = await blocks.read_blocked_groups(self._services)
        self.groups_to_leave.update(set(current_ids.values()) - self._current_ids.keys())
        self._current_ids = current_ids
        had_traffic = self._has_traffic
        self._has_traffic = False
        return had_traffic or bool(current_ids)

    def drop_blocked(self, raw_updates: list[Json]) -> list[Json]:
        """Return the raw updates without those of blocked groups. Does no I/O."""
        self._has_traffic |= bool(raw_updates)
        if not self._current_ids:
            return raw_updates
        admitted: list[Json] = []
        dropped: list[Json] = []
        for update in raw_updates:
            destination = admitted if self._try_admit(update) else dropped
            destination.append(update)
        if dropped:
            self._services.metrics.count_rejection(ExceededLimit.BLOCKED, len(dropped))
            self._services.metrics.traffic.count_unread(dropped)
        return admitted

    def _try_admit(self, update: Json) -> bool:
        tg_chat_id = find_chat_id(update)
        if tg_chat_id is None or tg_chat_id not in self._current_ids:
            return True
        match update:
            case {"callback_query": _}:
                return False  # buttons outlive the membership
            case {"message": {"migrate_to_chat_id": _} | {"migrate_from_chat_id": _}}:
                return True  # the block must follow the group
            case {"my_chat_member": {"new_chat_member": {"status": "left" | "kicked"}}}:
                return True  # its handler cleans up, as after any removal
        if is_supergroup(current_id := self._current_ids[tg_chat_id]):
            self.groups_to_leave.add(current_id)
        return False
