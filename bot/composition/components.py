"""Builds the components that each role of a process runs."""

import asyncio
from contextlib import AbstractAsyncContextManager, nullcontext, suppress
from typing import Protocol
from urllib.parse import urlsplit

import structlog
from starlette.types import ASGIApp
from telegram import Bot
from telegram.error import TelegramError

from bot.monitoring import notifier
from bot.monitoring.health import Health
from bot.monitoring.public_url import PublicUrlMonitor
from bot.runtime.valkey import aof
from bot.settings import Settings
from bot.telegram.client.profile import BotProfile
from bot.telegram.client.telegram_client import TelegramClient
from bot.telegram.inbound.handling.worker import UpdateWorker
from bot.telegram.inbound.receiving.leaving import GroupLeaver
from bot.telegram.inbound.receiving.polling import Poller
from bot.telegram.inbound.receiving.update_mode import UpdateMode
from bot.telegram.inbound.receiving.webhook import Webhook
from bot.telegram.inbound.routing.inbox import Inbox
from bot.telegram.inbound.routing.router import Router
from bot.telegram.outbound.card_editor import CardEditor
from bot.telegram.outbound.deletions import MessageRemover
from bot.telegram.outbound.messenger import TelegramMessenger
from bot.web.app import build_app
from bot.web.console.app import Console
from bot.web.miniapp.app import MiniApp
from bot.web.miniapp.telegram_access import TelegramAccess
from bot.web.server import serve
from engine.service.core.context import Services
from engine.service.core.purge import Purger
from engine.service.core.telemetry.heartbeat import ProcessEvent
from engine.service.operators.floods import FloodRecorder
from engine.service.play.intake import GuessIntake
from engine.service.workers.pool import WorkerPool

_log = structlog.get_logger(__name__)


class _Part(Protocol):
    async def run(self, stop: asyncio.Event) -> None: ...


class Components:
    """Builds the concurrent components of a process. Those not needed by its roles stay None."""

    def __init__(self, settings: Settings, services: Services, telegram: Bot) -> None:
        self._settings = settings
        self._services = services
        self._client = TelegramClient(services, telegram, settings.calls_per_second)
        self._router = Router(services, self._client, settings.redis_replicas)
        self.inbox = Inbox(services, self._router, self._is_outage)
        self._workers: WorkerPool | None = None
        self._updates: UpdateWorker | None = None
        self._poller: Poller | None = None
        self._webhook: Webhook | None = None
        self._miniapp: ASGIApp | None = None
        self._public_url: PublicUrlMonitor | None = None
        self.parts: list[_Part] = []

    def add_worker(self) -> None:
        """Add the worker components: scoring, message delivery, card updates and cleanup."""
        settings = self._settings
        services = self._services
        signing_key = settings.signing_key if settings.public_url else None
        messenger = TelegramMessenger(services, self._client, signing_key)
        self._workers = WorkerPool(services, messenger)
        purger = Purger(
            services,
            is_redis_embedded=settings.redis_url is None,
            corrupt_copy=settings.data_dir / aof.COPY,
        )
        remover = MessageRemover(services, self._client)
        card_editor = CardEditor(services, self._client, messenger)
        reachability = self._client.reachability
        self.parts += [self._workers, messenger, reachability, purger, remover, card_editor]

    async def add_bot(self, update_mode: UpdateMode) -> None:
        """Add the update worker, the poller or webhook, and the Mini App if it is enabled."""
        await self.inbox.blocklist.refresh()
        await self.inbox.watermark.start()
        settings = self._settings
        services = self._services
        client = self._client
        if settings.public_url:
            # A polling process accepts webhook requests too, because a load balancer sends it some
            # while the update mode is being changed.
            self._webhook = Webhook(settings, services, client.bot, self.inbox, update_mode)
        receiver: Webhook | Poller
        if self._webhook is not None and settings.update_mode == "webhook":
            receiver = self._webhook
        else:
            self._poller = Poller(settings, services, client.bot, self.inbox, update_mode)
            receiver = self._poller
        self.parts.append(receiver)
        if settings.public_url:
            access = TelegramAccess(services, client, settings.signing_key)
            intake = GuessIntake(services, receiver.backlog_read)
            miniapp = MiniApp(services, intake, access, settings.signing_key)
            self._miniapp = miniapp.app
            self._public_url = PublicUrlMonitor(services.redis, settings.public_url)
            self.parts += [miniapp, self._public_url]
        is_flooding = self._poller.is_flooding if self._poller else lambda _: False
        self._updates = UpdateWorker(services, client, self._router, is_flooding)
        leaver = GroupLeaver(services, client.bot, self.inbox.blocklist)
        self.parts += [BotProfile(client.bot), self._updates, self.inbox.blocklist, leaver]
        self.parts.append(FloodRecorder(services))

    async def add_monitoring(self) -> Health:
        """Add the alerts for the operator, and return the health checks of the added roles."""
        settings = self._settings
        health = Health(
            self._services,
            self._webhook if settings.update_mode == "webhook" else None,
            self._read_last_activity,
            settings.redis_replicas,
            self._client.reachability,
            self._public_url,
            self._poller,
        )
        self._services.heartbeat.list_events = health.list_events
        if settings.operator_chat is not None:
            await _check_operator_chat(self._client.bot, settings.operator_chat)
            self.parts.append(notifier.OperatorChat(settings, self._client.bot, health))
        return health

    def serve_http(
        self, health: Health, stop: asyncio.Event
    ) -> AbstractAsyncContextManager[object]:
        """Serve the probes, the console, the Mini App and the webhook, if there is an address."""
        settings = self._settings
        if not settings.listen:
            return nullcontext()
        console = Console(self._services, settings, stop)
        self.parts.append(console.trends)
        prefix = urlsplit(settings.public_url or "").path
        app = build_app(health, self._miniapp, self._webhook, console=console, prefix=prefix)
        return serve(settings.listen, app, self._webhook.has_secret if self._webhook else None)

    def _is_outage(self) -> bool:
        return self._updates is not None and self._updates.is_outage

    def _read_last_activity(self) -> dict[ProcessEvent, int | None]:
        """Return the last activity time of each component, for health checks."""
        activity: dict[ProcessEvent, int | None] = {}
        # A standby poller must count as ready. In a rolling deploy, the old process holds the
        # polling lock and is only stopped after the new one is ready.
        if self._poller is not None and not self._poller.is_standby:
            activity[ProcessEvent.POLLING] = self._poller.last_poll_ms
        if self._updates is not None:
            activity[ProcessEvent.UPDATES] = self._updates.last_claim_ms
        if self._workers is not None:
            activity |= self._workers.last_claims_ms()
        return activity


async def _check_operator_chat(telegram: Bot, tg_chat_id: int) -> None:
    with suppress(TelegramError):  # an outage doesn't mean that the setting is wrong
        try:
            await notifier.check_operator_chat(telegram, tg_chat_id)
        except notifier.AlertsBlockedError as error:
            _log.warning("alerts_blocked", error=str(error))
