"""Builds a bot's settings and parts for the fake Telegram."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractAsyncContextManager
from typing import Any

from pydantic import SecretStr
from telegram import Bot

from bot.settings import Settings, load_settings
from bot.telegram.client import TelegramClient
from bot.telegram.inbound.inbox import Inbox
from bot.telegram.inbound.polling import Poller
from bot.telegram.inbound.route import Route, WebhookUrls
from bot.telegram.inbound.webhook import Webhook
from engine.service.core.context import Services
from testbed.fake_telegram import FakeTelegram

RunBot = Callable[..., AbstractAsyncContextManager[Settings]]


def make_settings(telegram: FakeTelegram, **changes: Any) -> Settings:
    """Return settings with the fake's address and token."""
    address = {"telegram_token": SecretStr(telegram.token), "telegram_api": telegram.url}
    return load_settings().model_copy(update=address | changes)


def build_inbox(services: Services, bot: Bot) -> Inbox:
    return Inbox(services, TelegramClient(services, bot, 0))


def build_route(settings: Settings, services: Services, bot: Bot) -> Route:
    return Route(WebhookUrls(settings, "test"), bot, services.redis)


def build_webhook(
    settings: Settings, services: Services, bot: Bot, check_s: float | None = None
) -> Webhook:
    route = build_route(settings, services, bot)
    return Webhook(settings, services, bot, build_inbox(services, bot), route, check_s=check_s)


def build_poller(services: Services, bot: Bot) -> Poller:
    route = build_route(load_settings(), services, bot)
    return Poller(bot, build_inbox(services, bot), route, None)
