"""Starts and runs a bot process, a worker process or a combined one."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import (
    AsyncExitStack,
    asynccontextmanager,
)
from itertools import compress
from pathlib import Path

import typer
from telegram import Bot

from bot.composition.components import Components
from bot.composition.services import open_services
from bot.runtime import deletions, installation, lifecycle
from bot.runtime.database import database_url
from bot.runtime.durability import check_replicas
from bot.settings import Settings
from bot.telegram.client.account import configure_account, initialize_bot
from bot.telegram.client.api import open_bot
from bot.telegram.inbound.receiving.update_mode import UpdateMode
from bot.telegram.inbound.receiving.webhook import Webhook
from engine.service.core.context import Services


async def serve_telegram(
    settings: Settings,
    redis_url: str,
    stop: asyncio.Event,
    *,
    is_bot: bool,
    is_worker: bool,
    deletion_log: Path | None = None,
) -> None:
    """Run the bot role, the worker role or both until ``stop`` is set.

    A process with both roles (``codemojex up``) also migrates the database at startup. Every
    process repeats the deletions in ``deletion_log`` before it serves anybody.
    """
    async with (
        _open_services(
            settings, redis_url, deletion_log, is_bot=is_bot, is_worker=is_worker
        ) as services,
        open_bot(settings) as telegram,
        AsyncExitStack() as stack,
    ):
        stack.push_async_callback(services.background.cancel)  # these tasks use the Bot API client
        components = Components(settings, services, telegram)
        # Start this early, because the next step waits for as long as Telegram is unreachable.
        services.background.spawn(components.inbox.run_sweeper(stop))
        typer.echo("Connecting to Telegram ...")
        if not await initialize_bot(telegram, stop):
            return
        update_mode = await _claim_account(settings, services, telegram, stop, is_bot=is_bot)
        if deletion_log is not None:
            await deletions.repeat(services, deletions.read_log(deletion_log))
        if is_worker:
            components.add_worker()
        if is_bot:
            typer.echo(f"Update mode: {settings.update_mode}.")
            await components.add_bot(update_mode)
        health = await components.add_monitoring()
        await stack.enter_async_context(components.serve_http(health, stop))
        announcing = asyncio.create_task(_announce_readiness(telegram, health.webhook))
        stack.callback(announcing.cancel)
        runs = [part.run(stop) for part in components.parts]
        claiming = installation.keep_redis_claimed(settings, services, stop)
        await lifecycle.run_until_one_ends(stop, *runs, claiming)


@asynccontextmanager
async def _open_services(
    settings: Settings, redis_url: str, deletion_log: Path | None, *, is_bot: bool, is_worker: bool
) -> AsyncIterator[Services]:
    roles = " ".join(compress(("bot", "worker"), (is_bot, is_worker)))
    url = database_url(settings)
    async with open_services(
        settings,
        redis_url,
        url,
        is_migrating=is_bot and is_worker,
        roles=roles,
        deletion_log=deletion_log,
    ) as services:
        await check_replicas(services.redis, settings.redis_replicas)
        typer.echo(f"Database: {services.database.name}. Redis: {settings.redis_name}.")
        yield services


async def _claim_account(
    settings: Settings, services: Services, telegram: Bot, stop: asyncio.Event, *, is_bot: bool
) -> UpdateMode:
    """Bind the servers to the bot account, and configure it unless another installation uses it."""
    installation_id = await installation.claim_servers(settings, services, telegram.id)
    update_mode = UpdateMode(settings, installation_id, telegram, services.redis)
    if is_bot:
        await update_mode.reject_other_receiver(stop)
    if is_bot or not await update_mode.has_foreign_webhook():
        await configure_account(telegram, settings, stop)
    return update_mode


async def _announce_readiness(telegram: Bot, webhook: Webhook | None) -> None:
    if webhook is not None:
        await webhook.accepted.wait()
    typer.echo(f"@{telegram.username} is ready. Press Ctrl-C to stop.")
