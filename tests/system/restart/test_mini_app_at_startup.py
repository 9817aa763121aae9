"""A code from the Mini App waits briefly for the updates that were sent while the bot was down."""

import asyncio
from contextlib import suppress

import httpx
import pytest

from engine.game.model import Round
from engine.service.core.context import Services
from engine.service.core.requests import Outcome
from engine.service.play import intake
from testbed.fake_telegram import Chat, Fault, User
from testbed.fake_telegram.chats import Member
from testbed.http_client import open_http
from testbed.miniapp import MiniAppClient
from testbed.room import BEN, Room
from testbed.waiting import wait_until
from tests.bot.running import RunBot, choose_public_address
from tests.bot.telegram.links import launch_data, read_link
from tests.support.services import PassTime


async def open_round(services: Services, group: Chat, run_bot: RunBot, **address: str) -> Round:
    group.telegram.has_mini_app = group.telegram.limits.is_unlimited = True
    async with run_bot(**address):
        await group.send(group.owner, "/newgame")
        await group.wait_for("Round 1")
    return await Room(services, group.id).round()


async def send_code(public_url: str, group: Chat, user: User, round_: Round) -> None:
    """Send a guess from the Mini App as soon as the port opens."""
    group.members[user.id] = Member(user, is_seen=True)
    start = await read_link(group)
    async with open_http(base_url=public_url, params={"start": start}) as http:
        http.headers["authorization"] = f"tma {launch_data(group.telegram, user)}"

        async def post_guess() -> httpx.Response | None:
            with suppress(httpx.ConnectError):
                return await MiniAppClient(http).post("guess", round=round_.id, guess=round_.secret)
            return None

        await wait_until(post_guess, "the port is open")


@pytest.mark.capacity(poll_size=2, large_batch=1)
@pytest.mark.parametrize(
    ("update_mode", "slow_method"),
    [("polling", "getUpdates"), pytest.param("webhook", "deleteWebhook", marks=pytest.mark.slow)],
)
async def test_code_typed_during_a_restart_beats_a_copy_from_the_mini_app(
    services: Services,
    group: Chat,
    run_bot: RunBot,
    ana: User,
    ben: User,
    *,
    update_mode: str,
    slow_method: str,
) -> None:
    telegram = group.telegram
    telegram.webhook_backoffs_s = [600]
    address = choose_public_address(update_mode)
    round_ = await open_round(services, group, run_bot, **address)
    room = Room(services, group.id)
    for text in [*["Hello"] * 4, await room.secret()]:
        await group.send(ana, text)
    if webhook := telegram.updates.webhook:
        await wait_until(lambda: webhook.last_error, "a post has failed")
    telegram.faults.append(Fault(slow_method, times=4, delay_ms=300))
    async with run_bot(**address):
        await send_code(address["public_url"], group, ben, round_)
        assert "Ana" in (await group.wait_for("cracked it")).text


@pytest.mark.parametrize(
    ("update_mode", "failing_method"), [("polling", "getUpdates"), ("webhook", "setWebhook")]
)
async def test_mini_app_works_although_no_update_can_be_received_after_a_restart(
    services: Services,
    group: Chat,
    run_bot: RunBot,
    ben: User,
    *,
    update_mode: str,
    failing_method: str,
) -> None:
    address = choose_public_address(update_mode)
    round_ = await open_round(services, group, run_bot, **address)
    group.telegram.faults.append(Fault(failing_method, times=1_000, status=500))
    async with run_bot(**address):
        await send_code(address["public_url"], group, ben, round_)
        assert "Ben" in (await group.wait_for("cracked it")).text


@pytest.mark.parametrize(
    ("is_right", "left_ms", "max_hold_ms"),
    [(False, 500_000, 500_000), (True, 0, 500_000), (True, 500_000, 10)],
)
async def test_endless_backlog_holds_no_wrong_guess_and_makes_no_code_late(
    room: Room,
    pass_time: PassTime,
    monkeypatch: pytest.MonkeyPatch,
    *,
    is_right: bool,
    left_ms: int,
    max_hold_ms: int,
) -> None:
    monkeypatch.setattr(intake, "_MAX_HOLD_MS", max_hold_ms)
    monkeypatch.setattr(intake, "_DEADLINE_MARGIN_MS", 60_000)
    await room.post("/newgame")
    round_ = await room.round()
    pass_time(round_.deadline_ms - room.services.clock.now_ms() - 60_000 - left_ms)
    guess = round_.secret if is_right else round_.secret[::-1]
    submit = intake.GuessIntake(room.services, asyncio.Event()).submit_emoji_ids
    assert await submit(room.press(BEN), round_.id, guess) is Outcome.ACCEPTED
