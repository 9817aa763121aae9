"""The Mini App on a network that stalls, drops and resets connections."""

import pytest
from playwright.async_api import Browser, Request, expect

from testbed.browser import MiniAppPlayer
from testbed.room import ANA, Room
from testbed.servers.proxy import Proxy
from testbed.waiting import wait_until
from tests.bot.web.miniapp.playing import open_through, secret_buttons, submit

MAX_RETRY_MS = 19_000


async def test_stalled_guess_is_shown_as_unsent_and_retried_with_the_same_id(
    room: Room, network: Proxy, browser: Browser
) -> None:
    ana = await open_through(network, browser)
    await ana.page.clock.install()
    requests: list[Request] = []
    ana.page.on("request", lambda request: requests.append(request))  # noqa: PLW0108

    def list_bodies() -> list[str | None]:
        return [each.post_data for each in requests if each.url.endswith("/guess")]

    network.silence()
    await submit(ana, 0, 1, 2, 2)
    await expect(ana.page.locator("output")).to_have_text("sending …")
    await ana.page.clock.run_for(MAX_RETRY_MS)
    await ana.see("Not sent yet")
    await wait_until(lambda: len(list_bodies()) > 1, "the guess is sent again")
    await network.restore()
    await expect(ana.page.locator("output")).to_contain_text("%")
    await expect(ana.page.locator("#notice")).to_be_hidden()
    assert len(set(list_bodies())) == (await room.round()).guess_count == 1


async def test_stalled_request_for_a_round_is_shown_as_unsent_and_retried(
    room: Room, network: Proxy, browser: Browser
) -> None:
    await room.post("/endgame")
    ana = await open_through(network, browser)
    await ana.page.clock.install()
    network.silence()
    await ana.page.get_by_role("button", name="Again").tap()
    await ana.page.clock.run_for(MAX_RETRY_MS)
    await ana.see("Not sent yet")
    await network.restore()
    await ana.see("Find 4 different emoji")
    await expect(ana.page.locator("#notice")).to_be_hidden()


async def test_stream_that_gets_no_response_is_opened_again(
    network: Proxy, browser: Browser
) -> None:
    ana = await open_through(network, browser)
    await ana.page.clock.install()
    async with ana.page.expect_request("**/page/stream*"):
        network.silence()
        network.cut()
    await ana.page.clock.run_for(MAX_RETRY_MS)
    await ana.see("Reconnecting")
    await network.restore()
    await expect(ana.page.locator("#notice")).to_be_hidden()


async def test_offline_guess_in_the_daily_puzzle_is_shown_as_unsent_until_it_counts(
    room: Room, network: Proxy, browser: Browser
) -> None:
    ana = await open_through(network, browser, start="today")
    network.refuse()
    chat = Room(room.services, ANA.tg_user_id, is_private=True)
    await submit(ana, *reversed(await secret_buttons(chat)))
    await ana.see("Not sent yet")
    await expect(ana.page.locator("#guess")).to_have_text("sending …")
    await network.restore()
    await ana.see("5 guesses left")
    await expect(ana.page.locator("#notice")).to_be_hidden()


async def test_queued_guess_is_not_shown_as_unsent_when_the_network_fails(
    room: Room, network: Proxy, browser: Browser, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("bot.web.miniapp.app._SCORE_TIMEOUT_S", 0.2)
    room_id = (await room.round()).room_id
    await room.services.guesses.of(room_id).hold(room_id, 60_000)
    ana = await open_through(network, browser)
    await submit(ana, 0, 1, 2, 2)
    await expect(ana.page.locator("output")).to_have_text("scoring …")
    network.refuse()
    await expect(ana.page.locator("#notice")).to_have_text("Reconnecting …")
    await expect(ana.page.locator("output")).to_have_text("scoring …")


async def test_notice_of_a_repeated_guess_goes_with_the_next_guess(
    address: str, browser: Browser
) -> None:
    ana = await MiniAppPlayer.open(browser, f"{address}?tgWebAppStartParam=today")
    await submit(ana, 0, 1, 2, 2, 2)
    await ana.see("5 guesses left")
    await ana.page.clock.install(time=0)
    await ana.page.clock.pause_at(60)
    await submit(ana, 0, 1, 2, 2, 2)
    await ana.see("it doesn't use up a guess")
    await submit(ana, 1, 1, 2, 2, 2)
    await ana.see("4 guesses left")
    await expect(ana.page.locator("#notice")).to_be_hidden()
