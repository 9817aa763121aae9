"""The toasts of a busy chat wait for idle time, without delaying other chats or starving."""

import asyncio
from typing import Any

import pytest

from bot.telegram.client import toasts as toasts_module
from bot.telegram.client.toasts import Toast, Toasts
from engine import redis_keys
from engine.game.request_id import Press
from engine.service.core.context import Services
from testbed.waiting import wait_until

BUSY, QUIET = -1, -2


class RecordingBot:
    def __init__(self) -> None:
        self.press_ids: list[str] = []
        self.texts: dict[str, str] = {}

    async def call_method(self, _method: str, fields: dict[str, Any]) -> None:
        self.press_ids.append(fields["callback_query_id"])
        self.texts[fields["callback_query_id"]] = fields["text"]


@pytest.fixture
def bot() -> RecordingBot:
    return RecordingBot()


@pytest.fixture
async def toasts(services: Services, bot: Any, monkeypatch: pytest.MonkeyPatch) -> Toasts:
    """Toasts of which the busy chat has used up its burst, with a clock that stands still."""
    monkeypatch.setattr("throttled.utils.now_mono_f", lambda: 1_000)
    monkeypatch.setattr("bot.telegram.client.toasts.call_method", RecordingBot.call_method)
    toasts = Toasts(services, bot)
    for _ in range(100):
        show(toasts, BUSY, Press(1, "burst"))
    await wait_until(lambda: len(bot.press_ids) == 100, "the burst is answered")
    bot.press_ids.clear()
    return toasts


def show(toasts: Toasts, tg_chat_id: int, press: Press) -> None:
    toast = Toast("text", may_follow_missed_score=False)
    toasts.show(tg_chat_id, press, toast, toasts._services.clock.now_ms())


async def test_quiet_chat_is_answered_while_a_busy_one_waits_for_idle_time(
    toasts: Toasts, bot: RecordingBot, monkeypatch: pytest.MonkeyPatch
) -> None:
    is_idle = asyncio.Event()
    monkeypatch.setattr(toasts_module, "wait_until_idle", lambda _: is_idle.wait())
    show(toasts, BUSY, Press(1, "flood"))
    show(toasts, QUIET, Press(2, "quiet"))
    await wait_until(lambda: "quiet" in bot.press_ids, "the quiet chat is answered")
    assert "flood" not in bot.press_ids
    is_idle.set()
    await wait_until(lambda: "flood" in bot.press_ids, "the busy chat is answered")


@pytest.mark.usefixtures("busy_process")
async def test_players_take_turns_and_none_starves_in_a_process_that_is_never_idle(
    toasts: Toasts, bot: RecordingBot
) -> None:
    for number in range(100):
        show(toasts, BUSY, Press(1, str(number)))
    show(toasts, BUSY, Press(2, "player"))
    await wait_until(lambda: len(bot.press_ids) == 101, "all presses are answered")
    assert bot.press_ids == ["0", "player", *map(str, range(1, 100))]


async def test_expired_score_in_the_backlog_is_saved_instead_of_sent(
    services: Services, toasts: Toasts, bot: RecordingBot
) -> None:
    received_ms = services.clock.now_ms() - 15_000
    toasts.show(BUSY, Press(1, "late"), Toast("50%", is_score=True, round_id="GAM1"), received_ms)
    key = redis_keys.missed_score(BUSY, 1)
    assert await wait_until(lambda: services.redis.get(key), "the score is saved") == b"GAM1\t50%"
    assert "late" not in bot.press_ids


async def test_backlog_keeps_only_the_newest_toasts_of_a_player(
    toasts: Toasts, bot: RecordingBot
) -> None:
    for number in range(500):
        show(toasts, BUSY, Press(1, str(number)))
    await wait_until(lambda: "499" in bot.press_ids, "the newest press is answered")
    assert len(bot.press_ids) == 100


async def test_delayed_score_shows_one_that_was_missed_after_its_press(
    services: Services, toasts: Toasts, bot: RecordingBot
) -> None:
    now_ms = services.clock.now_ms()
    first = Toast("10%", is_score=True, may_follow_missed_score=False)
    toasts.show(QUIET, Press(1, "expired"), first, now_ms - 16_000)
    key = redis_keys.missed_score(QUIET, 1)
    await wait_until(lambda: services.redis.exists(key), "the score is saved")
    toasts.show(QUIET, Press(1, "delayed"), first._replace(text="20%"), now_ms - 5_000)
    await wait_until(lambda: "delayed" in bot.texts, "the press is answered")
    assert bot.texts["delayed"] == "10%  ·  20%"


@pytest.mark.parametrize(("round_id", "text"), [("GAM1", "10%  ·  🍎"), ("GAM2", "🍎")])
async def test_missed_score_is_shown_only_in_its_round(
    toasts: Toasts, bot: RecordingBot, services: Services, *, round_id: str, text: str
) -> None:
    now_ms = services.clock.now_ms()
    score = Toast("10%", is_score=True, round_id="GAM1")
    toasts.show(QUIET, Press(1, "expired"), score, now_ms - 16_000)
    key = redis_keys.missed_score(QUIET, 1)
    await wait_until(lambda: services.redis.exists(key), "the score is saved")
    toasts.show(QUIET, Press(1, "next"), Toast("🍎", round_id=round_id), now_ms)
    await wait_until(lambda: "next" in bot.texts, "the press is answered")
    assert bot.texts["next"] == text
