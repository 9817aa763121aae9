"""Counts updates dropped because of capacity limits, and notifies the affected chats."""

from collections.abc import Sequence

from cachetools import TTLCache

from bot.telegram.inbound.parsing.envelopes import Envelope
from bot.telegram.inbound.parsing.senders import locate_message
from engine.game.messages import Reason, Rejection
from engine.game.model import Account
from engine.game.request_id import flood_request_id
from engine.service.admin.access import is_ignored
from engine.service.core.context import Services
from engine.service.core.requests import Request, notify_of_flood
from engine.service.core.telemetry.metrics import ExceededLimit


class OverflowReporter:
    """Reports updates that were dropped by a rate limit, or because a queue or Redis is full."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._checked_senders = TTLCache[tuple[int, int], None](10_000, ttl=60)

    def report(self, envelopes: Sequence[Envelope], exceeded: ExceededLimit) -> None:
        """Count dropped updates, and notify each chat asynchronously, at most once per minute."""
        if envelopes:
            self._services.metrics.count_rejection(exceeded, len(envelopes))
            uncounted = (each.update for each in envelopes if not each.is_rejected)
            self._services.metrics.traffic.count_dropped(uncounted)
        self.notify(envelopes)

    def notify(self, envelopes: Sequence[Envelope]) -> None:
        """Like ``report``, for dropped updates that have already been counted."""
        one_per_chat = {envelope.tg_chat_id: envelope for envelope in envelopes}
        for envelope in one_per_chat.values():
            self._services.background.spawn(self._notify_chat(envelope))

    async def _notify_chat(self, dropped: Envelope) -> None:
        message = dropped.message
        if message is None:
            return
        # The ignore-list check below queries the database, so run it once per minute per sender.
        sender = dropped.tg_chat_id, dropped.tg_sender_id
        if sender in self._checked_senders:
            return
        self._checked_senders[sender] = None
        account = Account(dropped.tg_sender_id, name="")
        request_id = flood_request_id(dropped.update["update_id"])
        request = Request(locate_message(message), account, request_id)
        if not await is_ignored(self._services, request):
            await notify_of_flood(self._services, request, Rejection(Reason.FLOODED))
