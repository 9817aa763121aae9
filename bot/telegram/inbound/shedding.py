"""Load shedding for a bot that polls more slowly than a chat types.

Polled updates wait in one FIFO queue at Telegram, where neither turns nor a ceiling can help. As in
CoDel, a burst passes, and only a standing queue causes drops: https://www.rfc-editor.org/rfc/rfc8289
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final

from cachetools import LRUCache

from bot.commands import Check, find_command
from bot.telegram.client.api import Json, describe_chat
from engine.retries import log_outage
from engine.service.core.metrics import Metrics, Rejection

_FULL_POLL: Final = 100
"""https://core.telegram.org/bots/api#getupdates"""
_BURST: Final = 2_000
"""The queue counts as standing once this many updates in a row came in full polls."""
_REPEAT_BURST: Final = 200
"""Replaces ``_BURST`` for ``_REPEAT_WINDOW_MS`` after a chat's shedding has ended."""
_SHEDDING_MS: Final = 5_000
_REPEAT_WINDOW_MS: Final = 2_000
_CHAT_TEXTS_PER_SECOND: Final = 300
_SENDER_TEXTS_PER_SECOND: Final = 2
_MAX_CHATS: Final = 1_000


@dataclass(slots=True)
class _Second:
    """A chat's texts with the same ``date``. Reads are counted only while the chat is shed."""

    sent: int = 0
    read: int = 0
    read_by_sender: dict[int, int] = field(default_factory=dict)

    def try_read(self, sender_ref: int) -> bool:
        """Count a text as read, unless its sender or its chat has reached the limit."""
        of_sender = self.read_by_sender.get(sender_ref, 0)
        if of_sender >= _SENDER_TEXTS_PER_SECOND or self.read >= _CHAT_TEXTS_PER_SECOND:
            return False
        self.read_by_sender[sender_ref] = of_sender + 1
        self.read += 1
        return True


class Shedder:
    """Decides which texts of a flood stay unread. Give it every poll, including the empty ones.

    Rates are measured by Telegram's ``date``, so a backlog that was typed slowly is never shed.
    """

    def __init__(self, metrics: Metrics) -> None:
        self._metrics = metrics
        self._queued_in_a_row = 0
        self._seconds = LRUCache[tuple[int, int], _Second](_MAX_CHATS)
        """By chat ID and ``date``."""
        self._shed_since_ms = LRUCache[int, int](_MAX_CHATS)
        self._polled_ids: set[int] = set()
        self._shed_ids: set[int] = set()

    def shed(self, updates: Sequence[Json], now_ms: int) -> None:
        """Delete the flood's texts from a poll's raw updates. ``now_ms`` is monotonic.

        The message itself stays, because it still shows how far the board has scrolled.
        If Telegram delivers an update again, it is treated as before and not counted twice.
        """
        fresh = [update for update in updates if update["update_id"] not in self._polled_ids]
        self._polled_ids = {update["update_id"] for update in updates}
        self._queued_in_a_row += len(fresh)
        if len(updates) < _FULL_POLL:
            self._queued_in_a_row = 0
        newly_shed = set()
        for update in fresh:
            if self._count_and_decide(update, now_ms):
                newly_shed.add(update["update_id"])
        if newly_shed:
            self._metrics.count_rejection(Rejection.SHED_TEXTS, len(newly_shed))
        self._shed_ids &= self._polled_ids
        self._shed_ids |= newly_shed
        for update in updates:
            if update["update_id"] in self._shed_ids:
                del update["message"]["text"]

    def _count_and_decide(self, update: Json, now_ms: int) -> bool:
        """Count an update's text towards its chat's rate. Return whether to shed it."""
        match update.get("message"):
            case {
                "chat": {"id": int(chat_ref)},
                "from": {"id": int(sender_ref)},
                "date": int(date_s),
                "text": str(text),
            } if _is_sheddable(text):
                second = self._count_text(chat_ref, date_s)
                is_flooding = self._detect_flood(chat_ref, second, now_ms)
                return is_flooding and not second.try_read(sender_ref)
            case _:
                return False

    def _count_text(self, chat_ref: int, date_s: int) -> _Second:
        second = self._seconds.get((chat_ref, date_s))
        if second is None:
            second = _Second()
            self._seconds[chat_ref, date_s] = second
        second.sent += 1
        return second

    def _detect_flood(self, chat_ref: int, second: _Second, now_ms: int) -> bool:
        """Start shedding a chat if it floods a standing queue. Return whether it is being shed."""
        age_ms = now_ms - self._shed_since_ms.get(chat_ref, -math.inf)
        if age_ms < _SHEDDING_MS:
            return True
        was_just_shed = age_ms < _SHEDDING_MS + _REPEAT_WINDOW_MS
        burst = _REPEAT_BURST if was_just_shed else _BURST
        if self._queued_in_a_row <= burst or second.sent <= _CHAT_TEXTS_PER_SECOND:
            return False
        self._shed_since_ms[chat_ref] = now_ms
        log_outage("texts_shed", chat_ref=describe_chat(chat_ref))
        return True


def _is_sheddable(text: str) -> bool:
    """Conversation counts as a possible guess, because parsing every text would be too slow."""
    command = find_command(text)
    return command is None or command.check is Check.GUESS
