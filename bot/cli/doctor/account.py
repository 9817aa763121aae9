"""Checks the bot account at Telegram: its token, @BotFather settings and webhook."""

import time
from email.utils import parsedate_to_datetime
from typing import Final, cast
from urllib.parse import urlsplit

from telegram import Bot, WebhookInfo
from telegram.error import InvalidToken, TelegramError

from bot.cli.doctor.report import Report, check_clock
from bot.cli.doctor.servers import Findings
from bot.errors import ProgramError, UnknownTokenError
from bot.monitoring.notifier import check_operator_chat
from bot.settings import Settings
from bot.telegram.client.account import READ_GROUPS, STOP_READING_GROUPS
from bot.telegram.client.api import AiohttpRequest, open_bot
from bot.telegram.inbound.receiving.update_mode import ForeignWebhookError, WebhookUrls

_MAX_PENDING_UPDATES: Final = 100
"""More pending updates than this indicate a backlog. Telegram delivers up to 100 at a time."""
_RECENT_ERROR_S: Final = 180
"""Webhook errors older than this many seconds are ignored.

Telegram keeps reporting the last error after delivery recovers. It retries at least every two
minutes, so an ongoing failure always has a recent timestamp.
"""


async def check_telegram(report: Report, settings: Settings, findings: Findings) -> None:
    """Run the checks. Raise ``ProgramError`` if Telegram is unreachable or rejects the token."""
    async with open_bot(settings) as bot:
        try:
            await bot.initialize()
            report.ok(f"the token is valid for @{bot.username}")
            date = cast("AiohttpRequest", bot.request).last_date
            if date is not None:
                check_clock(report, "Telegram", parsedate_to_datetime(date).timestamp())
            _check_groups(report, settings, bot)
            _check_mini_app(report, settings, bot)
            if not findings.webhook_rejection:
                await _check_webhook(report, settings, findings.installation_id, bot)
            if settings.operator_chat:
                await check_operator_chat(bot, settings.operator_chat)
                report.ok("the bot can send alerts to CODEMOJEX_OPERATOR_CHAT")
        except InvalidToken:
            raise UnknownTokenError from None
        except TelegramError as error:
            host = urlsplit(settings.telegram_api).hostname  # the URL may contain a password
            raise ProgramError(
                f"{host} is not responding ({error.message}); check that this machine can reach it"
            ) from None


def _check_groups(report: Report, settings: Settings, bot: Bot) -> None:
    if not bot.can_join_groups:
        report.note(
            "the bot cannot be added to groups until you turn on Allow Groups in @BotFather"
        )
    if bot.can_read_all_group_messages and not settings.read_groups:
        report.problem(f"CODEMOJEX_READ_GROUPS=false is not in effect; {STOP_READING_GROUPS}")
    elif bot.can_read_all_group_messages:
        report.ok("players can type guesses in groups")
    elif settings.read_groups:
        report.problem(f"players can't type guesses in groups; {READ_GROUPS}")
    else:
        report.ok("players in groups guess with buttons because CODEMOJEX_READ_GROUPS is false")


def _check_mini_app(report: Report, settings: Settings, bot: Bot) -> None:
    if not settings.public_url:
        return
    if bot.bot.has_main_web_app:
        report.ok("the Mini App is enabled in @BotFather")
    else:
        report.warn(
            "boards have no App button; enable the Mini App in @BotFather with the URL "
            f"{settings.public_url}/ and restart the bot. See docs/deployment.md#behind-a-proxy"
        )


async def _check_webhook(
    report: Report, settings: Settings, installation_id: str, bot: Bot
) -> None:
    info = await bot.get_webhook_info()
    urls = WebhookUrls(settings, installation_id)
    address, _, _ = info.url.partition("?")
    expected_url, _, _ = urls.wanted.partition("?")
    if installation_id and urls.is_foreign(info.url):
        report.problem(str(ForeignWebhookError(info.url)))
    elif address != expected_url:
        host = urlsplit(address).hostname  # the webhook path may contain a secret
        report.problem(
            f"the registered webhook ({host or 'none'}) does not match the settings for "
            f"{settings.update_mode} mode; restart the bot and stop other programs with this token"
        )
    elif address and info.pending_update_count and _has_recent_error(info):
        report.problem(
            f"Telegram can't deliver {info.pending_update_count} updates "
            f"({info.last_error_message}); check that {expected_url} is forwarded to "
            "CODEMOJEX_LISTEN"
        )
    elif info.pending_update_count > _MAX_PENDING_UPDATES:
        report.problem(
            f"{info.pending_update_count:,} updates are pending at Telegram; either a chat is "
            "flooding or the bot is not receiving updates. See "
            "docs/runbook.md#pending-updates"
        )
    else:
        report.ok(f"pending updates at Telegram: {info.pending_update_count}")


def _has_recent_error(info: WebhookInfo) -> bool:
    if info.last_error_date is None:
        return False
    return time.time() - info.last_error_date.timestamp() < _RECENT_ERROR_S
