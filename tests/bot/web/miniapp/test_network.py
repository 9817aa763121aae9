"""The Mini App on a network that stalls, drops and resets connections."""

import pytest
from playwright.async_api import Browser, Request, expect

from testbed.browser import PHONE, MiniAppPlayer
from testbed.room import ANA, Room
from testbed.servers.proxy import Proxy
from testbed.waiting import wait_until
from tests.bot.web.miniapp.playing import open_through, secret_buttons, submit

pytestmark = pytest.mark.slow

MAX_RETRY_MS = 19_000
_NOTICE_MS = 5_000
"""How long a tip is shown. The first guess with a repeated emoji gets one."""
_SWALLOW_EVENTS = """{
    const realFetch = fetch;
    window.fetch = async (path, options) => {
        const response = await realFetch(path, options);
        if (!path.includes("stream") || window.firstStream) return response;
        window.firstStream = { isDead: false };
        const transform = (chunk, output) => window.firstStream.isDead || output.enqueue(chunk);
        return new Response(response.body.pipeThrough(new TransformStream({ transform })));
    };
}"""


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
    await ana.see("It may not have arrived")
    await wait_until(lambda: len(list_bodies()) > 1, "the guess is sent again")
    await network.restore()
    await expect(ana.page.locator("output")).to_contain_text("%")
    await ana.page.clock.run_for(_NOTICE_MS)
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
    await ana.see("It may not have arrived")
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
    await ana.see("It may not have arrived")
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


async def test_win_is_shown_although_the_stream_is_silently_dead(
    room: Room, address: str, browser: Browser
) -> None:
    page = await (await browser.new_context(**PHONE)).new_page()
    await page.add_init_script(_SWALLOW_EVENTS)
    await page.goto(address)
    await expect(page.locator("#keyboard button")).to_have_count(8)
    await page.evaluate("window.firstStream.isDead = true")
    await submit(MiniAppPlayer(page), *await secret_buttons(room))
    await expect(page.locator("#headline")).to_contain_text("You cracked it", timeout=20_000)


@pytest.mark.parametrize(
    ("status", "body"),
    [
        (404, "<h1>Not found</h1>"),
        (404, "{}"),
        (403, '{"message": "no"}'),
        (409, ""),
        (200, "<p>"),
        (200, '{"status": "starting"}'),
        (202, "<p>"),
        (429, ""),
    ],
)
async def test_responses_of_a_proxy_are_shown_as_a_lost_connection_and_retried(
    address: str, browser: Browser, status: int, body: str
) -> None:
    ana = await MiniAppPlayer.open(browser, address)
    await ana.page.clock.install()
    await ana.page.route("**/page/*", lambda route: route.fulfill(status=status, body=body))
    await ana.page.evaluate("dispatchEvent(new Event('online'))")
    await expect(ana.page.locator("#notice")).to_have_text("Reconnecting …")
    await submit(ana, 0, 1, 2, 2)
    await ana.see("It may not have arrived")
    await ana.page.unroute_all()
    await expect(ana.page.locator("output")).to_contain_text("%")
    await ana.page.clock.run_for(_NOTICE_MS)
    await expect(ana.page.locator("#notice")).to_be_hidden()
    assert ana.errors == []
