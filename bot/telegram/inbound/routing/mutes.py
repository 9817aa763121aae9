"""Marks button presses with their sender's mute status, before the database has that status.

Membership changes wait in the update queue, where a raid can't delay an admin's commands. A press
skips that queue, so it would otherwise overtake a mute, or the end of one.
"""

from collections.abc import Sequence
from typing import NamedTuple

from cachetools import TTLCache

from bot.telegram.client.api import Json
from bot.telegram.inbound.parsing.envelopes import Envelope
from engine.service.core.queues.update_metadata import UpdateMetadata


class _Status(NamedTuple):
    update_id: int
    member: Json


class RecentMutes:
    """Remembers the statuses of members that recent polls have reported. Does no I/O."""

    def __init__(self) -> None:
        self._statuses = TTLCache[tuple[int, int], _Status](10_000, ttl=600)
        """By Telegram chat ID and user ID."""

    def mark(self, envelopes: Sequence[Envelope], now_s: int) -> None:
        """Set ``is_muted`` on the presses that follow a change. ``now_s`` is the Unix time."""
        for envelope in envelopes:
            update_id = envelope.update.get("update_id", 0)
            if "chat_member" in envelope.update:
                member = envelope.content["new_chat_member"]
                key = envelope.tg_chat_id, member["user"]["id"]
                self._statuses[key] = _Status(update_id, member)
            elif change := envelope.update.get("my_chat_member"):
                if change["old_chat_member"]["status"] == "administrator":
                    self._forget_chat(envelope.tg_chat_id)  # only admins hear that a mute has ended
            elif envelope.is_press and self._statuses:
                status = self._statuses.get((envelope.tg_chat_id, envelope.tg_sender_id))
                if status is not None and status.update_id < update_id:  # a poll may be repeated
                    is_muted = _is_muted(status.member, now_s)
                    UpdateMetadata(is_muted=is_muted).add_to(envelope.content)

    def _forget_chat(self, tg_chat_id: int) -> None:
        for key in list(self._statuses):
            member_tg_chat_id, _tg_user_id = key
            if member_tg_chat_id == tg_chat_id:
                self._statuses.pop(key, None)  # it may have expired since


def _is_muted(member: Json, now_s: int) -> bool:
    if member["status"] != "restricted" or member.get("can_send_messages"):
        return False
    ends_s = member.get("until_date")
    return not ends_s or now_s < ends_s
