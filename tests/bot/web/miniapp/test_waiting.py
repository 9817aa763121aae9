"""What the Mini App shows while it waits for a score or for statistics."""

import re

import pytest
from playwright.async_api import Browser, Locator, expect

from engine.service.operators.actions import set_global_pause, set_room_pause
from testbed.browser import MiniAppPlayer
from testbed.room import ANA, OLGA, Room
from tests.bot.web.miniapp.playing import add_past_dailies, post_buttons, secret_buttons, submit
from tests.support.browser import NARROW_PHONE

pytestmark = pytest.mark.slow

on_round_and_daily = pytest.mark.parametrize(
    ("start", "guess"), [("", (0, 1, 2, 2)), ("?tgWebAppStartParam=today", (0, 1, 2, 2, 2))]
)


@pytest.fixture(autouse=True)
def short_score_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("bot.web.miniapp.app._SCORE_TIMEOUT_S", 0.2)


def find_saved_label(player: MiniAppPlayer) -> Locator:
    return player.page.get_by_text("saved", exact=True).filter(visible=True)


@on_round_and_daily
@pytest.mark.parametrize("pause", ["/pause", "/pause 5", "operator"])
@pytest.mark.usefixtures("lasting_queue_pause")
async def test_guess_that_a_pause_holds_is_shown_as_saved(
    room: Room, address: str, browser: Browser, *, start: str, guess: tuple[int, ...], pause: str
) -> None:
    ana = await MiniAppPlayer.open(browser, address + start)
    if start:
        room = Room(room.services, ANA.tg_user_id, is_private=True)
    room_id = (await room.round()).room_id
    queue = room.services.guesses.of(room_id)
    await queue.pause_queue()
    await submit(ana, *guess)
    await ana.see("scoring …")
    if pause == "operator":
        await set_room_pause(room.services, OLGA, room_id, is_paused=True)
    else:
        await room.post(pause)
    await queue.resume_queue()
    note = "Your guess is saved, and will be scored after the pause."
    await expect(ana.page.locator("#pause")).to_contain_text(note)
    await expect(ana.page.get_by_text("scoring …")).to_have_count(0)
    if pause == "operator":
        await set_room_pause(room.services, OLGA, room_id, is_paused=False)
    else:
        await room.post("/resume")
    await expect(ana.page.locator(".row")).to_have_count(1)
    await expect(ana.page.locator("#pause")).to_be_empty()


@on_round_and_daily
async def test_edited_draft_is_not_shown_as_being_scored(
    room: Room, address: str, browser: Browser, start: str, guess: tuple[int, ...]
) -> None:
    await set_global_pause(room.services, OLGA, is_paused=True)
    ana = await MiniAppPlayer.open(browser, address + start)
    await submit(ana, *guess)
    await expect(find_saved_label(ana)).to_be_visible()
    await ana.page.locator("#erase").tap()
    await expect(ana.page.locator("#guess")).to_have_text("One more")
    await ana.tap(3)
    await expect(ana.page.locator("#guess")).to_have_text("Wait for your score …")
    await expect(find_saved_label(ana)).to_have_count(0)
    await set_global_pause(room.services, OLGA, is_paused=False)
    await expect(ana.page.locator("#guess")).to_have_text("Guess")


@on_round_and_daily
async def test_waiting_guess_survives_a_reload_and_counts_once(
    room: Room, address: str, browser: Browser, start: str, guess: tuple[int, ...]
) -> None:
    await set_global_pause(room.services, OLGA, is_paused=True)
    ana = await MiniAppPlayer.open(browser, address + start)
    await submit(ana, *guess)
    await expect(find_saved_label(ana)).to_be_visible()
    await ana.page.reload()
    await expect(find_saved_label(ana)).to_be_visible()
    await expect(ana.page.locator("#guess")).to_be_disabled()
    assert await room.services.guesses.count_jobs() == 1
    await set_global_pause(room.services, OLGA, is_paused=False)
    await expect(ana.page.locator(".row")).to_have_count(1)
    await expect(find_saved_label(ana)).to_have_count(0)
    assert ana.errors == []


async def test_rejected_guess_is_not_sent_again_after_a_reload(
    room: Room, address: str, browser: Browser
) -> None:
    ana = await MiniAppPlayer.open(browser, address)
    rejection = {"text": "Please try again a little later."}
    await ana.page.route("**/guess", lambda route: route.fulfill(status=409, json=rejection))
    await submit(ana, 0, 1, 2, 2)
    await ana.see(rejection["text"])
    await ana.page.unroute_all()
    await ana.page.reload()
    await expect(ana.page.locator("#guess")).to_be_enabled()
    assert (await room.round()).guess_count == 0


async def test_failure_of_the_statistics_is_shown_until_a_retry_succeeds(
    room: Room, address: str, browser: Browser
) -> None:
    ana = await MiniAppPlayer.open(browser, f"{address}?tgWebAppStartParam=today")
    await ana.page.route("**/page/daily", lambda route: route.fulfill(status=503))
    await submit(ana, *await secret_buttons(Room(room.services, ANA.tg_user_id, is_private=True)))
    await ana.see("I couldn't load your statistics. Trying again …")
    await ana.see("You earned 5 stars!")
    await expect(ana.page.get_by_role("button", name="Play a round")).to_be_visible()
    await ana.page.unroute_all()
    await expect(ana.page.locator(".record")).to_be_visible()
    await expect(ana.page.locator("#panel")).not_to_contain_text("couldn't")


async def test_guess_that_never_arrived_is_reported_after_the_round(
    room: Room, address: str, browser: Browser
) -> None:
    ana = await MiniAppPlayer.open(browser, address)
    await ana.page.route("**/guess", lambda route: route.abort())
    await submit(ana, 0, 1, 2, 2)
    await ana.see("It may not have arrived.")
    await ana.page.goto("about:blank")
    await post_buttons(room, await secret_buttons(room))
    await ana.page.go_back()
    await expect(ana.page.locator("#notice")).to_have_text("Your last guess wasn't sent in time.")
    await ana.see("The code never changed")


async def test_best_streak_is_shown_after_a_gap(room: Room, address: str, browser: Browser) -> None:
    await add_past_dailies(room.services, 3, 3, 0, 0)
    ana = await MiniAppPlayer.open(browser, f"{address}?tgWebAppStartParam=today")
    await submit(ana, *await secret_buttons(Room(room.services, ANA.tg_user_id, is_private=True)))
    await expect(ana.page.locator(".record")).to_have_text("3played3solved2best streak")


async def test_help_names_the_goal_and_the_stars(
    room: Room, address: str, browser: Browser
) -> None:
    await post_buttons(room, [0, 1, 2, 2])
    ana = await MiniAppPlayer.open(browser, address, **NARROW_PHONE)
    assert (await ana.page.locator("#help").bounding_box())["width"] >= 44
    await ana.page.locator("#help").tap()
    await expect(ana.page.get_by_text(re.compile("first to crack.* earns 3★"))).to_be_visible()


NEVER_SENT = "Your last guess wasn't sent in time."


async def start_next_round(room: Room) -> None:
    await post_buttons(room, await secret_buttons(room))
    await room.post("/newgame easy")


@pytest.mark.parametrize("joins_next_round", [False, True])
async def test_guess_whose_retry_comes_after_the_round_is_reported_as_not_sent(
    room: Room, address: str, browser: Browser, *, joins_next_round: bool
) -> None:
    ana = await MiniAppPlayer.open(browser, address, **NARROW_PHONE)
    await ana.page.route("**/guess", lambda route: route.abort())
    await submit(ana, 0, 1, 2, 2)
    await ana.see("It may not have arrived.")
    await start_next_round(room)
    await ana.see("Join in!")
    if joins_next_round:
        await ana.page.get_by_role("button", name="Join in!").tap()
        await ana.see("Pick 4 emoji")
    await ana.page.unroute_all()
    await expect(ana.page.locator("#notice")).to_have_text(NEVER_SENT)
    assert "emojiIds" not in await ana.page.evaluate("localStorage.codemojex")


@pytest.mark.parametrize("has_arrived", [False, True])
async def test_player_who_returns_in_the_next_round_hears_only_of_a_lost_guess(
    room: Room, address: str, browser: Browser, *, has_arrived: bool
) -> None:
    await set_global_pause(room.services, OLGA, is_paused=True)
    ana = await MiniAppPlayer.open(browser, address, **NARROW_PHONE)
    if not has_arrived:
        await ana.page.route("**/guess", lambda route: route.abort())
        await submit(ana, 0, 1, 2, 2)
        await ana.see("It may not have arrived.")
    else:
        await submit(ana, 0, 1, 2, 2)
        await expect(find_saved_label(ana)).to_be_visible()
    await ana.page.goto("about:blank")
    await ana.page.unroute_all()
    await set_global_pause(room.services, OLGA, is_paused=False)
    await start_next_round(room)
    await ana.page.goto(address)
    await ana.page.wait_for_function("() => !localStorage.codemojex.includes('emojiIds')")
    assert await ana.page.locator("#notice").text_content() == ("" if has_arrived else NEVER_SENT)
    await ana.see("Pick 4 emoji")
    assert (await room.round()).guess_count == 0
