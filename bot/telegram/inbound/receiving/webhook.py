"""Receives updates by webhook: https://core.telegram.org/bots/api#setwebhook.

Telegram posts each chat's updates in order, and retries for a day until it gets a 2xx.
"""

import asyncio
import hmac
import json
import time
from typing import Final

import structlog
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import Response
from telegram import Bot, WebhookInfo
from telegram.error import BadRequest, TelegramError

from bot.bodies import read_body
from bot.errors import ProgramError
from bot.settings import Settings
from bot.telegram.client.api import Json
from bot.telegram.client.retries import attempt_call, retry_telegram
from bot.telegram.inbound.parsing import sanitizer
from bot.telegram.inbound.receiving.update_mode import UpdateMode
from bot.telegram.inbound.receiving.webhook_backlog import CONNECTIONS
from bot.telegram.inbound.receiving.webhook_time import CHECK_S, WebhookTime
from bot.telegram.inbound.routing.inbox import Inbox
from engine.batcher import Batcher
from engine.retries import warn_once_a_minute
from engine.service.core.context import Services
from engine.service.core.tasks import repeat
from engine.service.core.telemetry.metrics import ExceededLimit

_RETRY_AFTER: Final = {"Retry-After": "2"}
"""Response header that asks Telegram to retry the update soon.

Without it, Telegram's backoff grows to two minutes, which delays recovery after an outage. That
delay still occurs if the reverse proxy fails, because the proxy doesn't send this header.
"""

_log = structlog.get_logger(__name__)


class Webhook:
    """The webhook endpoint.

    Attributes:
        problem: The reason why Telegram can't deliver updates, or None if the webhook is healthy.
        accepted: An event that is set once Telegram has accepted the webhook.
        backlog_read: An event that is set after the first check, or after the second if HTTP
            requests had failed before startup. Telegram has normally repeated them by then.
    """

    def __init__(
        self, settings: Settings, services: Services, bot: Bot, inbox: Inbox, mode: UpdateMode
    ) -> None:
        self._time = WebhookTime(services, inbox)
        self._update_mode = mode
        self._url = mode.urls.wanted
        self._secret = settings.webhook_secret
        self._bot = bot
        self._inbox = inbox
        self._store = Batcher(self._store_together, CONNECTIONS)
        self._services = services
        self._record = services.heartbeat.record
        self._arrived_at = 0.0  # Unix time of the last update
        self.problem: str | None = "is not set yet"
        self.accepted = asyncio.Event()
        self.backlog_read: Final = asyncio.Event()

    def has_secret(self, request: Request) -> bool:
        """Return whether a request comes from Telegram. This doesn't read its body."""
        shown = request.headers.get("x-telegram-bot-api-secret-token", "")
        return hmac.compare_digest(shown.encode(), self._secret.encode())

    async def handle_post(self, request: Request) -> Response:
        """Handle a webhook request.

        Respond with 200 if the update was stored or deliberately dropped. An error status makes
        Telegram retry it.
        """
        if not self.has_secret(request):
            self._services.metrics.count_rejection(ExceededLimit.BAD_CREDENTIALS)
            return Response(status_code=403)
        self._arrived_at = time.time()
        try:
            body = await read_body(request)
        except HTTPException as error:
            return Response(status_code=error.status_code, headers=_RETRY_AFTER)
        try:
            raw_update = json.loads(body)
            if not self._inbox.blocklist.drop_blocked([raw_update]):
                await self._inbox.attempt(self._time.record_dropped())
                return Response()
            update = sanitizer.sanitize_update(raw_update, self._bot.username)
        except ValueError, AttributeError, RecursionError:  # not a JSON object
            _log.warning("unreadable_update", size=len(body))
            return Response()  # an error status would make Telegram retry for a day
        if not await self._store(update):
            return Response(status_code=503, headers=_RETRY_AFTER)
        return Response()

    async def _store_together(self, updates: list[Json]) -> list[bool]:
        is_marked = await self._inbox.attempt(self._time.mark_presses(updates))
        is_stored = is_marked and await self._inbox.store(updates)
        if is_stored:
            self._time.record_stored(updates)
        else:
            self._time.record_postponed()
        return [is_stored] * len(updates)

    async def run(self, stop: asyncio.Event) -> None:
        """Keep the webhook registered and monitor its delivery status until ``stop`` is set.

        Raises:
            ProgramError: If Telegram rejects the token, or another installation is using it.
        """
        await self._inbox.recover()  # a polling process may have left updates in the journal
        await self._check_with_retries(stop)
        await repeat(self._check_with_retries, CHECK_S, stop, stop, fatal=ProgramError)

    async def _check_with_retries(self, stop: asyncio.Event) -> bool:
        """Return whether to check again soon, because deadlines may wait for pending updates."""
        retry = retry_telegram("webhook_failed", stop)
        await retry(attempt_call, self._attempt_check, stop)
        return bool(self._record.pending_at_telegram)

    async def _attempt_check(self) -> None:
        is_starting = self._update_mode.is_starting
        has_backlog = False
        try:
            info = await self._check()
            has_backlog = is_starting and self._has_failed_posts(info)
        except TelegramError:
            self._time.record_unknown_status()
            raise
        finally:
            if not has_backlog:
                self.backlog_read.set()

    async def _check(self) -> WebhookInfo:
        """Register the webhook if needed, and record pending updates and delivery errors."""
        await self._update_mode.renew_lease()
        asked_ms = self._services.clock.now_ms()
        info = await self._bot.get_webhook_info()
        needs_change = await self._update_mode.needs_change(info.url)
        if self._update_mode.is_starting:
            await self._start(info)
        else:
            self._record_delivery(info, needs_change=needs_change)
            if needs_change:
                await self._set_webhook()
        if needs_change:
            self._update_mode.record_change()
        await self._time.record_status(info, asked_ms)
        return info

    def _has_failed_posts(self, info: WebhookInfo) -> bool:
        return info.url == self._url and bool(info.pending_update_count and info.last_error_date)

    async def _start(self, info: WebhookInfo) -> None:
        """Set the webhook at startup, even if it is already set: the secret may have changed."""
        if self._has_failed_posts(info):
            # Repeating setWebhook doesn't reset Telegram's backoff of up to two minutes. Deleting
            # the webhook does, and pending updates are preserved. The backoff is per chat, so a
            # delivery from another chat doesn't show that it has ended.
            await self._bot.delete_webhook()
        await self._set_webhook()
        self._update_mode.is_starting = False
        self.problem = None
        self.accepted.set()

    def _record_delivery(self, info: WebhookInfo, *, needs_change: bool) -> None:
        waiting = info.pending_update_count
        problem = None
        if info.url == self._url:
            problem = self._find_error(info)
        elif needs_change:
            problem = "another program has changed the webhook; stop other programs with this token"
        if problem not in {None, self.problem}:
            _log.error("updates_undelivered", url=self._url, waiting=waiting, error=problem)
        self.problem = problem
        self._record.pending_at_telegram = waiting

    async def _set_webhook(self) -> None:
        """Register the webhook. If Telegram rejects it, record the reason and re-raise.

        The caller retries, because Telegram also rejects hosts that it can't resolve yet.
        """
        try:
            await self._bot.set_webhook(
                self._url,
                secret_token=self._secret,
                max_connections=CONNECTIONS,
                allowed_updates=sanitizer.ALLOWED_UPDATES,
            )
        except BadRequest as error:
            self.problem = (
                f"Telegram rejected the webhook {self._url} ({error.message}); correct "
                "CODEMOJEX_PUBLIC_URL, or set CODEMOJEX_UPDATE_MODE=polling"
            )
            warn_once_a_minute("webhook_refused", error=self.problem)
            self._record.webhook_rejection = self.problem
            raise
        self._record.webhook_rejection = None
        _log.info("webhook_set")

    def _find_error(self, info: WebhookInfo) -> str | None:
        """Return the last delivery error, if updates are pending and none has arrived since."""
        if not info.pending_update_count or info.last_error_date is None:
            return None
        if info.last_error_date.timestamp() < self._arrived_at:
            return None
        return info.last_error_message
