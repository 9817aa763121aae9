"""The composition root: builds and runs a bot process, a worker process or a combined one."""

import asyncio
from contextlib import AsyncExitStack, suppress
from typing import Protocol
from urllib.parse import urlsplit

import structlog
import typer
from starlette.types import ASGIApp
from telegram import Bot
from telegram.error import TelegramError

from bot.monitoring import notifier
from bot.monitoring.health import Health
from bot.monitoring.public_url import PublicUrlMonitor
from bot.runtime import installation, lifecycle, startup, valkey_files
from bot.settings import Settings
from bot.telegram.client.account import configure_account, initialize_bot
from bot.telegram.client.api import open_bot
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
from engine.service.core.heartbeat import ProcessEvent
from engine.service.core.purge import Purger
from engine.service.play.intake import GuessIntake
from engine.service.workers.pool import WorkerPool

_log = structlog.get_logger(__name__)


async def serve_telegram(
    settings: Settings, redis_url: str, stop: asyncio.Event, *, is_bot: bool, is_worker: bool
) -> None:
    """Run the bot role, the worker role or both until ``stop`` is set.

    A process with both roles (``codemojex up``) also migrates the database at startup.
    """
    is_alone = is_bot and is_worker
    roles = "bot" if is_bot else "worker"
    if is_alone:
        roles = "bot worker"
    url = startup.database_url(settings)
    async with (
        startup.open_services(
            settings, redis_url, url, is_migrating=is_alone, roles=roles
        ) as services,
        open_bot(settings) as telegram,
        AsyncExitStack() as stack,
    ):
        stack.push_async_callback(services.background.cancel)  # these tasks use the Bot API client
        await startup.check_replicas(services.redis, settings.redis_replicas)
        typer.echo(f"Database: {services.database.name}. Redis: {settings.redis_name}.")
        process = _Process(settings, services, telegram)
        if is_bot:
            await process.inbox.route_queued_taps()
        # Start this early, because the next step waits for as long as Telegram is unreachable.
        services.background.spawn(process.inbox.run_sweeper(stop))
        typer.echo("Connecting to Telegram ...")
        if not await initialize_bot(telegram, stop):
            return
        installation_id = await installation.claim_servers(settings, services, telegram.id)
        update_mode = UpdateMode(settings, installation_id, telegram, services.redis)
        if is_bot:
            await update_mode.reject_other_receiver(stop)
        if is_bot or not await update_mode.has_foreign_webhook():
            await configure_account(telegram, settings, stop)
        if is_worker:
            process.add_worker()
        if is_bot:
            typer.echo(f"Update mode: {settings.update_mode}.")
            await process.inbox.blocklist.refresh()
            await process.inbox.watermark.start()
            process.add_bot(update_mode)
        health = Health(
            services,
            process.webhook if settings.update_mode == "webhook" else None,
            process.last_activity,
            settings.redis_replicas,
            process.reachability,
            process.public_url,
            process.poller,
        )
        services.heartbeat.list_events = health.list_events
        if settings.operator_chat is not None:
            await _check_operator_chat(telegram, settings.operator_chat)
            process.parts.append(notifier.OperatorChat(settings, telegram, health))
        if settings.listen:
            console = Console(services, settings, stop)
            process.parts.append(console.trends)
            prefix = urlsplit(settings.public_url or "").path
            app = build_app(
                health, process.miniapp, process.webhook, console=console, prefix=prefix
            )
            is_trusted = process.webhook.has_secret if process.webhook else None
            await stack.enter_async_context(serve(settings.listen, app, is_trusted))
        claiming = installation.keep_redis_claimed(settings, services, stop)
        announcing = asyncio.create_task(_announce_readiness(telegram, health.webhook))
        stack.callback(announcing.cancel)
        runs = [part.run(stop) for part in process.parts]
        await lifecycle.run_until_one_ends(stop, *runs, claiming)


class _Part(Protocol):
    async def run(self, stop: asyncio.Event) -> None: ...


class _Process:
    """Builds the concurrent components of a process. Those not needed by its roles stay None."""

    def __init__(self, settings: Settings, services: Services, telegram: Bot) -> None:
        self._settings = settings
        self._services = services
        self._client = TelegramClient(services, telegram, settings.calls_per_second)
        self._router = Router(services, self._client, settings.redis_replicas)
        self.inbox = Inbox(services, self._router, self._is_outage)
        self._workers: WorkerPool | None = None
        self._updates: UpdateWorker | None = None
        self.poller: Poller | None = None
        self.reachability = self._client.reachability
        self.webhook: Webhook | None = None
        self.miniapp: ASGIApp | None = None
        self.public_url: PublicUrlMonitor | None = None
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
            corrupt_copy=settings.data_dir / valkey_files.COPY,
        )
        remover = MessageRemover(services, self._client)
        card_editor = CardEditor(services, self._client, messenger)
        self.parts += [self._workers, messenger, self.reachability, purger, remover, card_editor]

    def add_bot(self, update_mode: UpdateMode) -> None:
        """Add the update worker, the poller or webhook, and the Mini App if it is enabled."""
        settings = self._settings
        services = self._services
        client = self._client
        if settings.public_url:
            # A polling process accepts webhook requests too, because a load balancer sends it some
            # while the update mode is being changed.
            self.webhook = Webhook(settings, services, client.bot, self.inbox, update_mode)
            access = TelegramAccess(services, client, settings.signing_key)
            miniapp = MiniApp(services, GuessIntake(services), access, settings.signing_key)
            self.miniapp = miniapp.app
            self.public_url = PublicUrlMonitor(services.redis, settings.public_url)
            self.parts += [miniapp, self.public_url]
        if self.webhook is not None and settings.update_mode == "webhook":
            self.parts.append(self.webhook)
        else:
            self.poller = Poller(settings, services, client.bot, self.inbox, update_mode)
            self.parts.append(self.poller)
        is_flooding = self.poller.is_flooding if self.poller else lambda _: False
        self._updates = UpdateWorker(services, client, self._router, is_flooding)
        leaver = GroupLeaver(services, client.bot, self.inbox.blocklist)
        self.parts += [BotProfile(client.bot), self._updates, self.inbox.blocklist, leaver]

    def _is_outage(self) -> bool:
        return self._updates is not None and self._updates.is_outage

    def last_activity(self) -> dict[ProcessEvent, int | None]:
        """Return the last activity time of each component, for health checks."""
        activity: dict[ProcessEvent, int | None] = {}
        # A standby poller must count as ready. In a rolling deploy, the old process holds the
        # polling lock and is only stopped after the new one is ready.
        if self.poller is not None and not self.poller.is_standby:
            activity[ProcessEvent.POLLING] = self.poller.last_poll_ms
        if self._updates is not None:
            activity[ProcessEvent.UPDATES] = self._updates.last_claim_ms
        if self._workers is not None:
            activity |= self._workers.last_claims_ms()
        return activity


async def _announce_readiness(telegram: Bot, webhook: Webhook | None) -> None:
    if webhook is not None:
        await webhook.accepted.wait()
    typer.echo(f"@{telegram.username} is ready. Press Ctrl-C to stop.")


async def _check_operator_chat(telegram: Bot, tg_chat_id: int) -> None:
    with suppress(TelegramError):  # an outage doesn't mean that the setting is wrong
        try:
            await notifier.check_operator_chat(telegram, tg_chat_id)
        except notifier.AlertsBlockedError as error:
            _log.warning("alerts_blocked", error=str(error))
