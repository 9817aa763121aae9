"""The operator learns which room has flooded, and how to limit it."""

import math
from collections.abc import AsyncIterator
from dataclasses import dataclass

import pytest

from bot.monitoring.health import Health
from bot.monitoring.notifier import OperatorChat
from bot.telegram.client.api import open_bot
from engine import redis_keys
from engine.game.days import DAY_MS, HOUR_MS
from engine.game.model import Account
from engine.game.operations import RoomFilter
from engine.service.core.context import Services
from engine.service.core.directory import register_private_room
from engine.service.core.telemetry.heartbeat import ProcessEvent
from engine.service.operators.blocks import set_block
from engine.service.operators.floods import FloodRecorder
from engine.service.operators.overview import read_overview
from testbed.fake_telegram import Chat, FakeTelegram
from testbed.room import OLGA
from testbed.waiting import wait_until
from tests.bot.running import RunBot, make_settings
from tests.support.services import PassTime, open_room, report_traffic

LIMITS = "--ceiling 2 --cap 500 --player-cap 10"


@pytest.fixture(autouse=True)
def _no_background_beats(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("engine.service.core.telemetry.heartbeat.BEAT_S", 3_600)


@dataclass(frozen=True, slots=True)
class Reporter:
    services: Services
    notifier: OperatorChat
    recorder: FloodRecorder
    chat: Chat
    pass_time: PassTime

    async def check(self, *rates: dict[int, int], is_dropped: bool = False) -> None:
        """Run an alert check for each mapping from chat IDs to updates per second."""
        for per_second in rates:
            await report_traffic(self.services, per_second, is_dropped=is_dropped)
            await self.recorder.record_peak()
            await self.notifier.check_alerts()

    async def read_next_report(self) -> str:
        count = len(self.chat.sent)
        self.pass_time(DAY_MS)
        await self.check({})
        (report,) = self.chat.sent[count:]
        return report.text


@pytest.fixture
async def reporter(
    services: Services, telegram: FakeTelegram, pass_time: PassTime
) -> AsyncIterator[Reporter]:
    services.heartbeat.record.roles = ["bot", "worker"]
    parts = [ProcessEvent(part) for part in ("polling", "updates", "scoring", "delivery")]
    services.heartbeat.list_events = parts.copy
    chat = telegram.private(telegram.user("Olga"))
    settings = make_settings(telegram, operator_chat=chat.id)
    async with open_bot(settings) as bot:
        notifier = OperatorChat(settings, bot, Health(services))
        reporter = Reporter(services, notifier, FloodRecorder(services), chat, pass_time)
        await reporter.check({})  # sends the report for today
        yield reporter


async def find_biggest_room_id(services: Services) -> str | None:
    flood = (await read_overview(services, RoomFilter(), 1)).biggest_flood
    return flood and flood.room_id


async def test_overview_names_the_biggest_flood_of_the_last_day_even_after_the_report(
    services: Services, reporter: Reporter, pass_time: PassTime
) -> None:
    _, big_id = await open_room(services, -1)
    _, small_id = await open_room(services, -2)
    await reporter.check({-1: 300}, {-1: 300})
    pass_time(23 * HOUR_MS)
    await reporter.check({-2: 150}, {-2: 150})
    assert any("Biggest flood" in message.text for message in reporter.chat.sent)
    assert await find_biggest_room_id(services) == big_id
    pass_time(HOUR_MS + 1)
    assert await find_biggest_room_id(services) == small_id
    pass_time(23 * HOUR_MS)
    assert await find_biggest_room_id(services) is None


async def test_flood_that_never_ends_keeps_one_expiring_key_per_hour(
    services: Services, reporter: Reporter, pass_time: PassTime
) -> None:
    for _ in range(3):
        await reporter.check({-1: 200}, {-1: 300}, {-1: 400})
        pass_time(HOUR_MS)
    keys = await services.redis.keys(f"{redis_keys.OLD_FLOOD_PEAK}*")
    assert [0 < await services.redis.pttl(key) <= 2 * DAY_MS for key in keys] == [True] * 3


async def test_peak_saved_by_release_0_25_is_still_reported(
    services: Services, reporter: Reporter
) -> None:
    _, room_id = await open_room(services, -1)
    peak = f'["{room_id}",-1,18000,600,{services.clock.calendar_ms()}]'
    await services.redis.set("{codemojex}:alerts:flood", peak)
    assert await find_biggest_room_id(services) == room_id
    assert "It sent 18,000 updates/min (600 dropped)" in await reporter.read_next_report()


@pytest.mark.slow
async def test_bot_without_an_operator_chat_records_floods(
    services: Services, run_bot: RunBot, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("engine.service.operators.floods._CHECK_S", 0.01)
    _, room_id = await open_room(services, -1)

    async def flood() -> str | None:
        await report_traffic(services, {-1: 200})
        return await find_biggest_room_id(services)

    async with run_bot():
        assert await wait_until(flood, "the flood is recorded") == room_id


async def test_nightly_report_names_the_biggest_flood_once_and_its_title_stays_text(
    services: Services, reporter: Reporter
) -> None:
    _, room_id = await open_room(services, -1, "<b>A</b>\n@spam spam.com\u202e")
    await open_room(services, -2)
    await reporter.check({-2: 150}, {-1: 300, -2: 150}, {-1: 300, -2: 150}, {-2: 200})
    report = await reporter.read_next_report()
    title = "<b>A</\u2060b> @\u2060spam spam\u2060.com"
    assert f"Biggest flood: “\u2068{title}\u2069”, {room_id}.\nIt sent 18,000 updates/min" in report
    assert report.endswith(f"\ncodemojex set {room_id} {LIMITS}")
    assert "flood" not in await reporter.read_next_report()


async def test_busy_evening_and_short_bursts_are_no_flood(
    services: Services, reporter: Reporter
) -> None:
    await open_room(services, -1)
    await reporter.check({-1: 60, -2: 60}, {-1: 60, -2: 60}, {-1: 500}, {-1: 60}, {-1: 500}, {})
    await reporter.check({-1: 10}, {-1: 10}, {-1: 50}, is_dropped=True)
    assert await find_biggest_room_id(services) is None
    assert "flood" not in await reporter.read_next_report()


async def test_flood_of_dropped_updates_without_a_room_gets_the_block_command(
    reporter: Reporter,
) -> None:
    await reporter.check({-5: 30}, {-5: 30}, is_dropped=True)
    assert (await reporter.read_next_report()).endswith("\ncodemojex block -5")


async def test_flooding_private_chat_is_named_only_by_its_room(
    services: Services, reporter: Reporter
) -> None:
    room = await register_private_room(services, Account(987_654_321, "Ana"))
    await reporter.check({987_654_321: 200}, {987_654_321: 200})
    (key,) = await services.redis.keys(f"{redis_keys.OLD_FLOOD_PEAK}*")
    assert b"987654321" not in await services.redis.get(key)
    report = await reporter.read_next_report()
    assert f"Biggest flood: a private chat, {room.id}.\n" in report
    assert "987654321" not in report


async def test_group_that_is_already_blocked_gets_no_command(
    services: Services, reporter: Reporter
) -> None:
    room, _ = await open_room(services, -1)
    await reporter.check({-1: 200}, {-1: 200})
    await set_block(services, OLGA, room.location, is_blocked=True)
    assert (await reporter.read_next_report()).endswith("\nThe group is blocked.")


@pytest.mark.parametrize(("rate", "dominates"), [(900, True), (60, False)])
async def test_polling_alert_names_the_busiest_room_and_suggests_commands_if_it_dominates(
    services: Services, reporter: Reporter, rate: int, *, dominates: bool
) -> None:
    _, room_id = await open_room(services, -1, "Spammers")
    services.metrics.polling_behind_ms = 61_000
    services.metrics.polling_behind_expires_ms = math.inf
    await reporter.check({-1: rate, -2: 50, -3: 50})
    alert = reporter.chat.sent[-1].text
    assert alert.startswith("🔴 Polling has been behind")
    assert f"Busiest room: “\u2068Spammers\u2069”, {room_id}." in alert
    assert (f"codemojex set {room_id} {LIMITS}" in alert.splitlines()) == dominates
    assert ("codemojex block -1" in alert.splitlines()) == dominates
