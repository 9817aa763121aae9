"""Posts updates to a ``SteppedBot`` second by second, with the retries of the real server.

Times are in seconds after the deadline of the first round, so those before it are negative.
"""

from collections import defaultdict
from itertools import count
from typing import Final, NamedTuple

from bot.telegram.client.api import Json
from testbed.fake_telegram import Fault
from testbed.fake_telegram.webhook import REAL_BACKOFFS_S
from tests.bot.telegram.inbound.entry import build_press
from tests.system.restart.evening import Evening

_ROUND_S: Final = 600
_CHECK_S: Final = 4
_PRESS_LIFETIME_S: Final = 150
_MAX_WAIT_S: Final = 120
_MARGIN_S: Final = 8
_REFUSED_CHAT_ID: Final = -1

type _Line = tuple[bool, int]
"""Whether it holds presses, and the ID of their user or of the chat. It is posted in order."""


class Outage(NamedTuple):
    """A time in which no post gets through, because the proxy or the bot is down."""

    start_s: int
    length_s: int
    is_crash: bool = False

    @property
    def end_s(self) -> int:
        return self.start_s + self.length_s


class Conditions(NamedTuple):
    """What happens around a round.

    Attributes:
        outages: In order, and with at least one post between them.
        talk_every_s: How often other chats write. At 1, every status shows a pending update.
        fail_every_s: How often a post fails, and succeeds when it is repeated. 0 means never.
        refuses_a_chat: Whether a firewall keeps refusing one message of another chat.
        status_fails: Whether ``getWebhookInfo`` fails.
        has_tapper: Whether Starter presses a button every second.
    """

    outages: tuple[Outage, ...] = ()
    talk_every_s: int = 1
    fail_every_s: int = 0
    refuses_a_chat: bool = False
    status_fails: bool = False
    has_tapper: bool = False

    def find_latest_end_s(self) -> int:
        """Return by when the round must be over."""
        latest_s = self._find_delay_s(0)
        for outage in self.outages:
            length_s = outage.length_s
            if outage.is_crash:  # a new process counts from the saved time, which may have waited
                length_s = outage.end_s - self.outages[0].start_s + self._find_delay_s(0)
            if outage.start_s <= latest_s:
                latest_s = max(latest_s, outage.end_s + self._find_delay_s(length_s))
        return latest_s

    def _find_delay_s(self, outage_s: int) -> int:
        """The bot sees an outage as the gap between two posts, and may act only at a later one."""
        gap_s = outage_s + 2 * self.talk_every_s
        return min(gap_s, _MAX_WAIT_S) + 2 * self.talk_every_s + _MARGIN_S


class Poster:
    """Plays the end of a round under some conditions.

    Attributes:
        lost_ids: The updates that Telegram has discarded, or that failed in more than one outage.
    """

    def __init__(self, evening: Evening, conditions: Conditions) -> None:
        self._evening = evening
        self._bot = evening.bot
        self._updates = evening.bot.telegram.updates
        self._conditions = conditions
        self._deadline_s = evening.bot.clock.date_s + _ROUND_S
        self._chat_ids = count(_REFUSED_CHAT_ID - 1, -1)
        self._failures = defaultdict[_Line, int](int)
        self._retry_s: dict[_Line, int] = {}
        self._first_outages: dict[_Line, Outage | None] = {}
        self._sent_s: dict[int, int] = {}
        self._check_s = 0
        self.lost_ids: Final[set[int]] = set()

    @property
    def now_s(self) -> int:
        return self._bot.clock.date_s - self._deadline_s

    async def start(self, at_s: int) -> None:
        """Let the bot be healthy and idle until ``at_s``."""
        self._evening.pass_time(at_s - self.now_s)
        await self._bot.finish()
        await self._talk(next(self._chat_ids))
        await self._bot.finish()
        self._check_s = at_s
        if self._conditions.status_fails:
            self._bot.telegram.faults.append(Fault("getWebhookInfo", times=10_000, status=500))
        if self._conditions.refuses_a_chat:
            await self._talk(_REFUSED_CHAT_ID)

    async def run_until(self, end_s: int) -> None:
        while self.now_s < end_s:
            await self._run_second()
            self._bot.clock.date_s += 1

    async def _run_second(self) -> None:
        conditions = self._conditions
        now_s = self.now_s
        outage = next((it for it in conditions.outages if it.start_s <= now_s < it.end_s), None)
        if any(it.is_crash and it.end_s == now_s for it in conditions.outages):
            await self._restart()
        if conditions.has_tapper:
            await self.tap()
        if conditions.fail_every_s and now_s % conditions.fail_every_s == 0:
            self._bot.fail_post()
        has_played = await self._post_pending(outage)
        if now_s % conditions.talk_every_s == 0:
            await self._talk(next(self._chat_ids))
        if now_s >= self._check_s and not (outage and outage.is_crash):
            await self._bot.check_status()
            self._check_s = now_s + (1 if self._bot.pending else _CHECK_S)
        if has_played:
            await self._bot.handle()
        await (self._bot.score() if has_played else self._bot.run_timers())

    async def _restart(self) -> None:
        webhook = self._updates.webhook
        await self._bot.restart()
        if self._updates.webhook is not webhook:  # deleting it has reset the backoff
            self._failures.clear()
            self._retry_s.clear()

    async def _talk(self, tg_chat_id: int) -> None:
        message = {
            "message_id": 1,
            "date": self._bot.clock.date_s,
            "chat": {"id": tg_chat_id, "type": "group", "title": "Others"},
            "from": {"id": 1, "is_bot": False, "first_name": "Talker"},
            "text": "Hello",
        }
        await self._updates.add("message", message)

    async def tap(self) -> None:
        """Let Starter press a button that changes nothing."""
        round_ = await self._evening.room.round()
        chat = self._bot.telegram.chats[self._evening.room.location.tg_chat_id]
        await build_press(
            chat, self._evening.people["Starter"], "e" + round_.id.removeprefix("GAM")
        )

    async def _post_pending(self, outage: Outage | None) -> bool:
        """Post what is due. Return whether a guess may have got through."""
        has_played = False
        for update in self._bot.pending:
            self._sent_s.setdefault(update["update_id"], self.now_s)
            line = _find_line(update)
            if self._retry_s.get(line, self.now_s) > self.now_s:
                continue
            if outage or line == (False, _REFUSED_CHAT_ID):
                self._fail(update, line, outage)
                continue
            await self._bot.post(update)
            self._failures.pop(line, None)
            self._first_outages.pop(line, None)
            has_played |= _may_be_guess(update)
        return has_played

    def _fail(self, update: Json, line: _Line, outage: Outage | None) -> None:
        self._bot.fail_post()
        self._failures[line] += 1  # the first retry is immediate, and fails too
        backoff_s = REAL_BACKOFFS_S[min(self._failures[line], len(REAL_BACKOFFS_S) - 1)]
        retry_s = self.now_s + backoff_s
        if self._first_outages.setdefault(line, outage) != outage:
            self.lost_ids.add(update["update_id"])
        is_press, _ = line
        if is_press and retry_s > self._sent_s[update["update_id"]] + _PRESS_LIFETIME_S:
            self.lost_ids.add(update["update_id"])
            self._updates.acknowledge(update)
            del self._failures[line]
        else:
            self._retry_s[line] = retry_s


def _find_line(update: Json) -> _Line:
    if press := update.get("callback_query"):
        return True, press["from"]["id"]
    return False, update["message"]["chat"]["id"]


def _may_be_guess(update: Json) -> bool:
    if press := update.get("callback_query"):
        return press["data"].startswith("g")
    return update["message"]["text"] != "Hello"
