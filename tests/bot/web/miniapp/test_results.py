"""A player gets to see the result of a round or of the daily puzzle."""

import pytest
from playwright.async_api import Browser, expect

from engine.game.messages import RoundOver
from testbed.browser import MiniAppPlayer
from testbed.http_client import open_http
from testbed.miniapp import MiniAppClient
from testbed.room import ANA, BEN, Room
from testbed.servers.proxy import Proxy
from testbed.waiting import wait_until
from tests.bot.web.miniapp.playing import open_through, secret_buttons, submit

JOIN = "The next round has begun. Join in!"


@pytest.fixture
def chat(room: Room) -> Room:
    """Ana's private chat."""
    return Room(room.services, ANA.tg_user_id, is_private=True)


async def win_and_start_next_round(room: Room) -> None:
    await room.post(await room.secret(), BEN)
    await wait_until(room.is_over, "the round is won")
    await room.post("/newgame", BEN)


@pytest.mark.slow
async def test_second_tap_on_the_winning_guess_keeps_the_result(
    room: Room, network: Proxy, browser: Browser
) -> None:
    ana = await open_through(network, browser)
    await ana.page.clock.install(time=0)
    await ana.page.clock.pause_at(60)
    await submit(ana, *await secret_buttons(room))
    harder = ana.page.get_by_role("button", name="Harder round")
    await expect(harder).to_be_visible()
    await ana.page.clock.run_for(400)
    await harder.tap(force=True)
    await ana.page.clock.resume()
    await ana.page.get_by_role("button", name="Again").tap()
    await ana.see("Find 4 different emoji")


@pytest.mark.slow
async def test_player_who_reconnects_after_the_next_round_began_sees_the_result(
    room: Room, network: Proxy, browser: Browser
) -> None:
    ana = await open_through(network, browser)
    await ana.guess(0, 0, 1, 1)
    await ana.page.locator("#erase").tap()
    network.stall(only_responses=True)
    await submit(ana, *await secret_buttons(room))
    await wait_until(room.is_over, "the round is won")
    network.refuse()
    await room.post("/newgame normal", BEN)
    await network.restore()
    await ana.see("You cracked it")
    await ana.page.get_by_text(JOIN).tap()
    await ana.see("Find 5 different emoji")
    assert ana.errors == []


@pytest.mark.slow
async def test_result_is_shown_if_the_next_round_begins_between_two_updates(
    room: Room, address: str, browser: Browser, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("bot.web.miniapp.feed._MIN_INTERVAL_S", 2)
    ana = await MiniAppPlayer.open(browser, address)
    await win_and_start_next_round(room)
    await ana.see("Ben cracked it")
    await ana.see(JOIN)


@pytest.mark.slow
async def test_invitation_to_join_goes_when_that_round_ends(
    room: Room, address: str, browser: Browser
) -> None:
    ana = await MiniAppPlayer.open(browser, address)
    await win_and_start_next_round(room)
    await ana.see(JOIN)
    await room.post("/endgame", BEN)
    await expect(ana.page.get_by_text(JOIN)).to_have_count(0)
    await ana.page.get_by_role("button", name="See the latest result").tap()
    await ana.see("The round was stopped")


async def test_stream_sends_no_result_of_another_room(room: Room, address: str) -> None:
    other = Room(room.services, -1002)
    await other.post("/newgame")
    headers = {"open-round": (await other.round()).id}
    await win_and_start_next_round(other)
    async with open_http(base_url=address, headers=headers) as http:
        client = MiniAppClient(http)
        await client.open()
        await client.follow(limit=1)
    assert client.states[0]["round"]["id"] == (await room.round()).id


@pytest.mark.slow
async def test_today_link_ends_a_private_round_and_opens_the_daily_puzzle(
    chat: Room, network: Proxy, browser: Browser
) -> None:
    await chat.services.messages.queues[0].pause_queue()
    await chat.post("/newgame")
    ana = await open_through(network, browser, start="today")
    await ana.see("6 guesses left")
    assert [over.reason for over in await chat.messages(RoundOver)] == ["ended"]


@pytest.mark.slow
async def test_today_link_shows_a_finished_daily_puzzle_and_keeps_the_private_round(
    chat: Room, network: Proxy, browser: Browser
) -> None:
    await chat.post("/today")
    await chat.post(await chat.secret())
    await wait_until(chat.is_over, "the puzzle is solved")
    await chat.post("/newgame")
    ana = await open_through(network, browser, start="today")
    await ana.see("Cracked with your first guess")
    await expect(ana.page.locator(".record")).to_have_text("1played1solved")
    await ana.page.get_by_text(JOIN).tap()
    await ana.see("Find 4 different emoji")
    assert not await chat.is_over()


@pytest.mark.slow
async def test_invitation_on_a_daily_result_goes_when_that_round_ends(
    chat: Room, network: Proxy, browser: Browser
) -> None:
    ana = await open_through(network, browser, start="today")
    await chat.post(await chat.secret())
    await ana.see("Cracked with your first guess")
    await chat.post("/newgame")
    await ana.see(JOIN)
    await chat.post("/endgame")
    await ana.see("See the latest result")


async def test_signing_in_again_during_a_private_round_keeps_it(chat: Room, address: str) -> None:
    await chat.post("/newgame")
    round_id = (await chat.round()).id
    headers = {"authorization": "tma", "open-round": round_id}
    async with open_http(base_url=address, headers=headers, params={"start": "today"}) as http:
        client = MiniAppClient(http)
        await client.follow(limit=1)
    assert client.states[0]["round"]["id"] == round_id
    assert not await chat.is_over()
