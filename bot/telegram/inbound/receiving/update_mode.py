"""Coordinates switching between long polling and a webhook.

A bot token can use either polling or a single webhook. Our webhook URL ends with the installation
ID, so we can recognize it even if the host changes.
"""

import asyncio
import time
from contextlib import suppress
from typing import Final
from urllib.parse import urlsplit

from telegram import Bot
from telegram.error import Conflict, NetworkError, TelegramError

from bot.errors import ExitCode, OtherPollerError, ProgramError
from bot.settings import Settings
from bot.telegram.client.retries import attempt_call, retry_telegram
from bot.telegram.inbound.receiving.polling_lock import build_polling_lock
from engine import redis_keys
from engine.lanes import REDIS_ERRORS, RedisClient, write_even_if_full
from engine.service.core.tasks import cancel_on_stop
from engine.service.core.telemetry import heartbeat

PATH: Final = "/telegram"
_LEASE_MS: Final = 30_000
_RENEWAL_S: Final = 10
"""The lease is renewed no more often, because each renewal is a synced write."""
_TRIAL_POLL_S: Final = 1
"""Timeout of a probe poll, long enough for an interrupted poller to reconnect."""
_MAX_TRIAL_POLLS: Final = 10
"""How often the probe is repeated while it is unclear why updates vanish."""
_STARTUP_WAIT_S: Final = 60
"""How long to wait for the probes of other processes. Telegram can delay each by three seconds."""
_MAX_CHANGES: Final = 2
"""Maximum webhook changes per ``_CHANGE_WINDOW_S`` before the process exits.

The change at startup counts, so the newer of two competing processes exits first.
"""
_CHANGE_WINDOW_S: Final = 120


class ForeignWebhookError(ProgramError):
    """Raised when the bot's webhook points to another installation."""

    def __init__(self, url: str) -> None:
        host = urlsplit(url).hostname  # the rest of the URL may hold a secret
        super().__init__(
            f"Telegram sends this bot's updates to another installation, at {host}; for a test, "
            "get another token from @BotFather. To move the bot here, stop that installation, run "
            "`codemojex delete-webhook` with the same TELEGRAM_TOKEN, and start again",
            ExitCode.OTHER_INSTALLATION,
        )


class WebhookUrls:
    """Builds and recognizes the webhook URLs of this installation.

    Attributes:
        wanted: The URL that this process is configured to use, or an empty string for polling.
    """

    def __init__(self, settings: Settings, installation_id: str) -> None:
        self._suffix = f"{PATH}?installation={installation_id}"
        self.wanted = ""
        if settings.update_mode == "webhook":
            self.wanted = f"{settings.public_url}{self._suffix}"

    def is_foreign(self, url: str) -> bool:
        """Return whether ``url`` is a webhook of another installation. The host is ignored."""
        return bool(url) and not url.endswith(self._suffix)


class UpdateMode:
    """Decides when this process may switch Telegram to its configured mode, polling or webhook.

    At startup, a process overrides any mode set by the same installation. After that, it restores
    its own mode only if no other process is using the current one, so a rolling deploy converges on
    the new settings. After a rollback, updates are delayed by up to 40 s, until the lease on the
    abandoned webhook expires.
    """

    def __init__(
        self, settings: Settings, installation_id: str, bot: Bot, redis: RedisClient
    ) -> None:
        self.urls = WebhookUrls(settings, installation_id)
        self._probe_lock = build_polling_lock(settings, redis)
        self._startup_lock = build_polling_lock(settings, redis, redis_keys.STARTUP_LOCK)
        self.is_starting = True
        self._bot = bot
        self._redis = redis
        self._changed_at: list[float] = []
        self._renew_at = 0.0

    async def reject_other_receiver(self, stop: asyncio.Event) -> None:
        """Check that no other installation is receiving updates, without acknowledging any.

        Raises:
            ProgramError: If another installation is polling or has set a webhook.
        """
        retry = retry_telegram("telegram_unavailable", stop)
        await cancel_on_stop(retry(attempt_call, self._check_receivers, stop), stop)

    async def has_foreign_webhook(self) -> bool:
        """Return whether another installation has set the webhook, or False if the call fails."""
        try:
            info = await self._bot.get_webhook_info()
        except TelegramError:
            return False
        return self.urls.is_foreign(info.url)

    async def has_other_bots(self) -> bool:
        """Return whether another bot process of this installation has a recent heartbeat."""
        processes = await heartbeat.read_processes(self._redis)
        return processes.roles["bot"] > 1

    async def _check_receivers(self) -> None:
        info = await self._bot.get_webhook_info()
        self._reject_foreign(info.url)
        if info.url:
            return
        # The lock stops our other processes from interrupting the probe. If Redis can't grant it,
        # for example because it is out of memory, the probe is skipped.
        with suppress(*REDIS_ERRORS):
            async with self._startup_lock.keep_renewed(), self._probe_lock.keep_renewed():
                # Another process may be running its own probe. We can't see its result, so wait.
                await self._startup_lock.try_acquire(wait_s=_STARTUP_WAIT_S)
                # If the polling lock is still taken, one of our own processes is polling.
                if await self._probe_lock.try_acquire(wait_s=_TRIAL_POLL_S):
                    await self._reject_other_poller()

    async def _reject_other_poller(self) -> None:
        """Raise ``OtherPollerError`` if another program is polling."""
        if not await self._detect_poller():
            return
        # If one of our own processes has stalled, the probe may have noticed its last poll.
        if not await self.has_other_bots() or await self._detect_poller():
            raise OtherPollerError

    async def _detect_poller(self) -> bool:
        """Return whether somebody else polls although we hold the lock.

        A slow poller may reconnect too late to be detected here, in which case one of the two
        processes exits later.
        """
        try:
            is_polled = await self._probe()
        except Conflict as error:
            if not is_other_poller(error):
                raise  # a webhook was just set, which the retry will detect
            is_polled = True
        except NetworkError:
            return False  # start anyway, so that the health checks can report failing polls
        return is_polled and await self._probe_lock.is_held(force_check=True)

    async def _probe(self) -> bool:
        """Poll without acknowledging anything. Return whether somebody else acknowledges updates.

        Updates also vanish when they expire, so only one that arrived during the probe is proof.

        Raises:
            Conflict: If no update is pending. Our request then interrupts the other poller, whose
                next request interrupts ours.
        """
        old_count = await self._count_pending()
        oldest_id = await self._poll_oldest_id()
        if oldest_id is None:
            return False
        first_new_id = oldest_id + old_count  # update IDs are consecutive
        for _ in range(_MAX_TRIAL_POLLS):
            await asyncio.sleep(_TRIAL_POLL_S)
            # Avoid another poll if we can, because two conflicts stop a bot that has just started.
            if not old_count and not await self._count_pending():
                return True
            previous_id = oldest_id
            oldest_id = await self._poll_oldest_id()
            if oldest_id is None or oldest_id == previous_id:
                break
            if oldest_id > first_new_id:
                return True
        return False

    async def _poll_oldest_id(self) -> int | None:
        """Return the oldest pending update ID, or None if there is none or we lost the lock."""
        if not await self._probe_lock.is_held():
            return None
        fields = {"limit": 1, "timeout": _TRIAL_POLL_S}
        pending = await self._bot.do_api_request("getupdates", fields)
        return int(pending[0]["update_id"]) if pending else None

    async def _count_pending(self) -> int:
        info = await self._bot.get_webhook_info()
        return info.pending_update_count

    async def needs_change(self, current_url: str) -> bool:
        """Return whether this process should set or delete the webhook, given the current URL.

        Raises:
            ProgramError: If the webhook belongs to another installation, or another program keeps
                changing it.
        """
        self._reject_foreign(current_url)
        if current_url == self.urls.wanted:
            return False
        if self.is_starting:
            return True
        if await self._is_used_by_other_bot(current_url):
            self._changed_at.clear()  # repeated deploys must not look like another program
            return False
        if self._count_recent_changes() >= _MAX_CHANGES:
            raise ProgramError(
                "another program with this token keeps changing the webhook; stop it, or get a new "
                "token with /revoke at @BotFather, and start again",
                ExitCode.OTHER_INSTALLATION,
            )
        return True

    def record_change(self) -> None:
        """Record a webhook change. Frequent changes indicate another program using the token."""
        self._changed_at.append(time.monotonic())

    async def renew_lease(self) -> None:
        """Renew the Redis lease that tells other bot processes that this webhook is in use."""
        if time.monotonic() < self._renew_at:
            return
        key = redis_keys.webhook_lease(self.urls.wanted)
        await write_even_if_full(self._redis, "SET", key, "", "PX", _LEASE_MS)
        self._renew_at = time.monotonic() + _RENEWAL_S

    def _reject_foreign(self, url: str) -> None:
        if self.urls.is_foreign(url):
            raise ForeignWebhookError(url)

    async def _is_used_by_other_bot(self, url: str) -> bool:
        key = redis_keys.webhook_lease(url) if url else redis_keys.POLLING_LOCK
        return bool(await self._redis.exists(key))

    def _count_recent_changes(self) -> int:
        oldest = time.monotonic() - _CHANGE_WINDOW_S
        return sum(changed_at > oldest for changed_at in self._changed_at)


def is_other_poller(error: Conflict) -> bool:
    """Return whether a conflict error was caused by another poller rather than a webhook."""
    return "other getUpdates" in error.message
