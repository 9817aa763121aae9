"""A real bot whose stages run only when the test says so, on a clock that stands still."""

import asyncio
import json
from collections.abc import Sequence
from contextlib import suppress
from typing import Final, Literal

from starlette.requests import Request
from telegram import Bot
from telegram.error import TelegramError

from bot.telegram.client.api import Json
from bot.telegram.inbound.parsing.envelopes import Envelope
from bot.telegram.inbound.receiving.polling import Poller
from bot.telegram.inbound.receiving.polling_lock import PollingLock
from bot.telegram.inbound.receiving.webhook import Webhook
from engine.service.admin.pause import end_due_pauses
from engine.service.core.context import Services
from engine.service.core.queues.updates import is_urgent
from engine.service.play.rounds import end_due_rounds
from testbed.fake_telegram import FakeTelegram
from testbed.room import score_all
from tests.bot.running import InboxWithWorker, build_update_mode, make_settings

UpdateMode = Literal["polling", "webhook"]
PRESS_LIFETIME_S: Final = {"polling": 150, "webhook": 120}
"""A webhook loses a press sooner, because Telegram drops it if the next retry would be too late."""


class Clock:
    """Stands still between steps, on a whole second, because Telegram's dates are no finer."""

    def __init__(self, services: Services) -> None:
        self._clock = services.clock
        self.date_s = self._clock.calendar_ms() // 1_000

    def now_ms(self) -> int:
        return self._clock.from_calendar(self.date_s * 1_000)

    def time(self) -> float:
        return self.date_s


class SteppedBot:
    """Receives, handles and scores updates. Deadlines are checked after each stage.

    Attributes:
        dropped_ids: The updates that a limit has kept out of the update queue.
        is_urgent_first: Which of the two groups of a chat a worker happens to finish first.
    """

    def __init__(
        self, services: Services, telegram: FakeTelegram, bot: Bot, clock: Clock, mode: UpdateMode
    ) -> None:
        self.services = services
        self.telegram = telegram
        self.clock = clock
        self.mode: Final = mode
        self.dropped_ids: set[int] = set()
        self.is_urgent_first = True
        self._bot = bot
        self._settings = make_settings(telegram, public_url="http://127.0.0.1", update_mode=mode)
        self._is_behind = False
        self._polled_ids: set[int] = set()
        telegram.updates.on_poll = self._record_poll

    @property
    def pending(self) -> list[Json]:
        """The updates that Telegram holds, including those of an unacknowledged poll."""
        return list(self.telegram.updates._updates.values())

    async def restart(self) -> None:
        """Replace the process, as after a crash. Telegram redelivers the last poll."""
        services = self.services
        self._inbox = InboxWithWorker(services, self._bot)
        self._inbox.worker._overflow.notify = self._record_dropped
        await self._inbox.blocklist.refresh()
        await self._inbox.watermark.start()
        update_mode = build_update_mode(self._settings, services, self._bot)
        parts = self._settings, services, self._bot, self._inbox, update_mode
        if self.mode == "polling":
            self._poller = Poller(*parts)
            self._poller._election.lock = PollingLock(None)
        else:
            self._webhook = Webhook(*parts)
            await self.check_status()

    async def check_status(self) -> None:
        """Let the webhook ask Telegram for its status, which may fail."""
        with suppress(TelegramError):
            await self._webhook._attempt_check()

    def fail_post(self) -> None:
        """Let the status report that a post has just failed."""
        webhook = self.telegram.updates.webhook
        webhook.last_error = "Connection refused"
        webhook.last_error_s = self.clock.date_s

    def _record_dropped(self, envelopes: Sequence[Envelope]) -> None:
        self.dropped_ids.update(each.update["update_id"] for each in envelopes)

    def _record_poll(self, updates: list[Json], limit: int) -> None:
        self._is_behind = len(updates) == limit or len(updates) < len(self.pending)
        self._polled_ids.update(each["update_id"] for each in updates)

    def has_polled(self, update: Json) -> bool:
        return update["update_id"] in self._polled_ids

    async def miss_updates(self) -> None:
        """Let time have passed in which no poll or post got through."""
        if self.mode == "webhook":
            if self.pending:
                self.fail_post()
            await self.check_status()
        await self.run_timers()

    async def receive_some(self) -> None:
        """Poll once, or accept one post. Posts of different chats arrive in any order."""
        if self.mode == "polling":
            await self._poller._poll(asyncio.Event())
        else:
            if self.pending:
                await self.post(min(self.pending, key=_find_chat_id))
            await self.check_status()
            self._is_behind = bool(self.pending)
        await self.run_timers()

    async def receive_all(self) -> None:
        await self.receive_some()
        while self._is_behind:
            await self.receive_some()

    async def post(self, update: Json, expected_status: int = 200) -> None:
        async def receive() -> Json:
            return {"type": "http.request", "body": json.dumps(update).encode()}

        secret = b"x-telegram-bot-api-secret-token", self._settings.webhook_secret.encode()
        request = Request({"type": "http", "headers": [secret]}, receive)
        response = await self._webhook.handle_post(request)
        assert response.status_code == expected_status
        if expected_status == 200:
            self.telegram.updates.acknowledge(update)
        else:
            self.fail_post()

    async def handle(self) -> None:
        """Empty the update queue. Until now, its commands have waited for the admin lookup."""
        is_handled = asyncio.Event()
        scoring = asyncio.create_task(self._score_until(is_handled))
        (lanes,) = self.services.updates.queues
        try:
            while jobs := await lanes.claim(100, 60_000):
                groups = {job.group for job in jobs}
                for group in sorted(groups, key=is_urgent, reverse=self.is_urgent_first):
                    batch = [job for job in jobs if job.group == group]
                    await self._inbox.worker._handle_group(batch)
                    await lanes.complete(batch)
        finally:
            is_handled.set()
            await scoring
        await self.run_timers()

    async def _score_until(self, stop: asyncio.Event) -> None:
        await asyncio.sleep(0.005)
        while not stop.is_set():  # a score worker that is slower than the update worker
            await score_all(self.services)
            await asyncio.sleep(0.005)

    async def score(self) -> None:
        await score_all(self.services)
        await self.run_timers()

    async def run_timers(self) -> None:
        """Finish the background tasks, and end the pauses and rounds that are due."""
        while tasks := self.services.background._tasks:
            await asyncio.wait(tasks)
        await end_due_pauses(self.services)
        await end_due_rounds(self.services)

    async def finish(self) -> None:
        """Do all that can be done now."""
        await self.receive_all()
        await self.handle()
        await self.receive_all()  # a journaled poll moves the time only with the next one
        await self.score()


def _find_chat_id(update: Json) -> int:
    _, content = update.values()
    return content.get("message", content)["chat"]["id"]
