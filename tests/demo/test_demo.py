"""End-to-end browser tests for ``make demo``."""

import asyncio
import re
import sqlite3
import sys
from asyncio.subprocess import PIPE
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing
from pathlib import Path
from typing import Final

import pytest
from playwright.async_api import Page, Route, expect

from bot.runtime.queues import GUESS_QUEUE
from bot.web.logo import LOGO_FILE, LOGO_URL
from demo.page import _SHOWN_MESSAGES
from engine.game.rules import DAILY
from engine.game.themes import THEMES
from engine.lanes import Lanes, connect, from_name
from testbed.browser import open_browser
from testbed.fake_telegram import FakeTelegram
from testbed.http_client import open_http
from testbed.waiting import wait_until
from tests.bot.web.miniapp.axe import check_with_axe
from tests.demo.running import LAPTOP, PHONE, guess_in_miniapp, press, run_demo, send, start_demo

pytestmark = pytest.mark.slow

_KEEP_TOASTS: Final = """() => {
    const schedule = setTimeout;
    window.setTimeout = (callback, ms) => ms < 3000 && schedule(callback, ms);
}"""
"""On a busy machine, a toast could vanish before the next one appears."""
_FLOOD_S: Final = 6
_READ_OVERFLOW: Final = """() => {
    const { scrollWidth, scrollHeight } = document.documentElement;
    const panel = document.querySelector(".panel");
    const hiddenInPanel = panel.scrollHeight - panel.clientHeight;
    return [scrollWidth - innerWidth, scrollHeight - innerHeight + hiddenInPanel];
}"""


@asynccontextmanager
async def open_page(url: str) -> AsyncIterator[Page]:
    async with open_browser() as browser:
        page = await browser.new_page(viewport=LAPTOP, reduced_motion="reduce")
        await page.goto(url)
        await expect(page.get_by_role("log")).to_contain_text("Round 1")
        yield page


@pytest.fixture
async def page(tmp_path: Path) -> AsyncIterator[Page]:
    async with run_demo(tmp_path) as url, open_page(url) as page:
        yield page


def read_secret(home: Path, size: str) -> tuple[str, ...]:
    """Return the code of the first round of a size."""
    (file,) = home.glob("*/.data/telegram/codemojex.sqlite")
    with closing(sqlite3.connect(file)) as database:
        rounds = database.execute("SELECT theme, secret FROM rounds WHERE size = ?", [size])
        theme, emoji_ids = rounds.fetchone()
    return THEMES[theme].emoji_of(emoji_ids.split())


def read_errors(capfd: pytest.CaptureFixture[str]) -> str:
    """Return the standard error so far, and leave it for `tests.support.bugs`."""
    errors = capfd.readouterr().err
    sys.stderr.write(errors)
    return errors


async def check_first_screen_explains_the_game_and_the_queues(page: Page) -> None:
    await expect(page.get_by_role("banner")).to_contain_text("Crack the hidden emoji code")
    await expect(page.locator("#group").get_by_text("Try /pause")).to_be_in_viewport()
    for queue, place in (("fifo", "last"), ("lanes", "second")):
        figure = page.locator(f"#{queue} figure")
        await expect(figure).to_be_in_viewport(ratio=1)
        await expect(figure).to_contain_text(f"scored {place}. An illustration")
    await expect(page.locator(".panel :is(dl, svg, .method):visible")).to_have_count(0)


async def check_logo_is_the_icon_and_the_bots_picture(page: Page) -> None:
    icon = await page.locator("link[rel=icon]").get_attribute("href")
    response = await page.request.get(f"{page.url}{icon}")
    assert await response.body() == LOGO_FILE.read_bytes()
    avatar = page.locator(".avatar").first
    await expect(avatar).to_have_attribute("src", LOGO_URL)
    for image in (avatar, page.locator("h1 img")):
        await image.evaluate("image => image.decode()")  # fails if the policy blocks it


async def check_daily_counts_for_group(page: Page, home: Path) -> None:
    miniapp = page.frame_locator("iframe")
    await page.get_by_role("navigation").get_by_role("button", name="Daily puzzle").click()
    await expect(miniapp.locator("#keyboard button")).to_have_count(10)
    await guess_in_miniapp(page, read_secret(home, DAILY.name))
    await expect(miniapp.locator(".record")).to_be_visible()
    await page.get_by_role("button", name="Group").click()
    await send(page, "/today")
    card = page.get_by_role("log").locator("section", has_text="counts here").last
    await expect(card).to_contain_text("1 guess: \u2068Alex")
    await expect(card).to_contain_text("Kai")  # this friend solves once there is a second card


async def play_in_the_chat_and_the_mini_app(page: Page, home: Path) -> None:
    chat = page.get_by_role("log")
    miniapp = page.frame_locator("iframe")
    for screen in (PHONE, LAPTOP):
        await page.set_viewport_size(screen)
        await page.reload()
        await expect(chat.locator("section").last).to_be_in_viewport(ratio=1)
    await page.get_by_role("button", name="Mini App").click()
    await expect(miniapp.locator("h1")).to_have_text("Friday Friends")
    await page.get_by_role("button", name="Group").click()
    await check_with_axe(page)
    await page.emulate_media(color_scheme="dark")
    await expect(page.locator("body")).to_have_css("background-color", "rgb(21, 23, 27)")
    assert await page.evaluate(_READ_OVERFLOW) == [0, 0]

    await press(page, "Rules")
    alert = page.get_by_role("dialog")
    await expect(alert).to_contain_text("Find 4 of")
    await alert.get_by_role("button", name="OK").click()
    await expect(alert).to_be_hidden()

    await send(page, "/pause")
    await expect(chat).to_contain_text("Alex\u2069 paused")
    await chat.evaluate("list => list.scrollTo(0, 0)")
    await page.request.post(f"{page.url}act", data={"verb": "send", "text": "/resume"})
    resumed = chat.get_by_text("resumed")
    await expect(resumed).to_be_attached()
    await expect(resumed).not_to_be_in_viewport()
    down = page.get_by_role("button", name="Go to the newest message")
    await down.click()
    await expect(chat.locator("section").last).to_be_in_viewport()
    await expect(down).to_be_hidden()

    secret = read_secret(home, "easy")
    await send(page, "Watch this")
    await send(page, secret[0] * len(secret))
    await expect(chat.locator("section:has(.huge) ~ .buttons")).to_contain_text("Alex")
    await page.get_by_role("button", name="Mini App").click()
    await expect(miniapp.locator(".row", has_text="You")).to_have_count(1)
    await guess_in_miniapp(page, [secret[1]] * len(secret))  # no friend has tried a probe
    await expect(miniapp.locator(".row", has_text="You")).to_have_count(2)

    await page.get_by_role("button", name="Group").click()
    await page.evaluate(_KEEP_TOASTS)
    toasts = page.locator(".toasts p")
    for emoji in secret:
        await press(page, emoji)
        await expect(toasts.last).to_contain_text(emoji)
    await press(page, "Guess")
    await expect(chat).to_contain_text("Alex\u2069 cracked it")

    await check_daily_counts_for_group(page, home)
    await press(page, "Daily puzzle")
    await expect(page.get_by_role("button", name="Daily", pressed=True)).to_be_visible()

    await page.set_viewport_size({"width": 320, "height": 568})
    sideways, _ = await page.evaluate(_READ_OVERFLOW)
    assert sideways == 0


async def check_printed_command_finds_the_room(command: str, home: Path) -> None:
    process = await asyncio.create_subprocess_shell(command, cwd=home, stdout=PIPE)
    output, _ = await process.communicate()
    assert re.search(r"ROM\w+ .*Flooders", output.decode())


async def check_other_sites_are_shut_out(url: str, telegram_url: str) -> None:
    async with open_http() as client:
        with_public_token = await client.post(f"{telegram_url}/bot{FakeTelegram().token}/getMe")
        assert with_public_token.status_code == 401
        as_form = await client.post(f"{url}act", content='{"verb": "flood"}')
        assert as_form.status_code == 415
        assert (await client.post(f"{url}act", json="x" * 2_000_000)).status_code == 413
        rebound = await client.get(f"{url}console", headers={"host": "evil.example"})
        assert rebound.status_code == 400
        for path in ("", "app/"):
            policy = (await client.get(url + path)).headers["content-security-policy"]
            assert policy.endswith("; frame-ancestors 'self'")


async def test_demo_blocks_cross_site_requests_and_exits_when_bot_dies(
    tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    """These checks share one demo, because its start takes seconds."""
    async with start_demo(tmp_path) as demo:
        url = await demo.read_url()
        bot = await demo.wait_for_bot()
        await check_other_sites_are_shut_out(url, bot.environ()["CODEMOJEX_TELEGRAM_API"])
        bot.kill()
        assert await demo.process.wait() == 1
    assert "demo: the bot has stopped" in read_errors(capfd)


@pytest.mark.real_calendar
async def test_visitor_can_play_and_find_the_room_with_the_suggested_command(
    tmp_path: Path,
) -> None:
    async with start_demo(tmp_path) as demo:
        async with open_page(await demo.read_url()) as page:
            await check_first_screen_explains_the_game_and_the_queues(page)
            await check_logo_is_the_icon_and_the_bots_picture(page)
            await play_in_the_chat_and_the_mini_app(page, tmp_path)
        await check_printed_command_finds_the_room(demo.operator_command, tmp_path)


@pytest.mark.real_calendar
async def test_visitor_starts_a_short_game_night(tmp_path: Path) -> None:
    async with run_demo(tmp_path) as url, open_page(url) as page:
        chat = page.get_by_role("log")
        button = page.get_by_role("button", name="a game night")
        await button.click()
        await expect(chat).to_contain_text("Who wins the most tonight?")
        await button.click()
        await expect(chat).to_contain_text("already on")
        await send(page, "/endgame")
        await expect(chat).to_contain_text("A second /endgame")
        await send(page, "/endgame")
        await expect(chat).to_contain_text("Game night is over")


async def test_long_chat_stays_in_order_when_a_board_is_deleted(page: Page) -> None:
    chat = page.get_by_role("log")
    for number in range(_SHOWN_MESSAGES):
        await page.request.post(f"{page.url}act", data={"verb": "send", "text": f"Hi {number}"})
    boards = chat.get_by_role("button", name="Rules")
    await expect(boards).to_have_count(0)
    emoji = await page.locator("#emoji button").all_text_contents()
    for count in (1, 2):
        await send(page, "Watch this")
        await send(page, emoji[count] * 4)
        await expect(boards).to_have_count(count)
    old_board = await chat.locator(".buttons").first.get_attribute("data-id")
    await expect(chat.locator(f"[data-id='{old_board}']")).to_have_count(0)

    ids = await chat.locator("section").evaluate_all("all => all.map(each => each.dataset.id)")
    assert ids == sorted(ids, key=int)


@pytest.mark.real_calendar
async def test_following_the_hints_logs_no_warning(
    tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    async with run_demo(tmp_path) as url, open_page(url) as page:
        chat = page.get_by_role("log")
        await send(page, "/pause")  # so Theo types no guess before he is looked up
        card = chat.locator("section", has_text="counts here").last
        await expect(card).to_contain_text("Mira")
        for friend in ("Kai", "Theo"):
            await send(page, "/today")
            await expect(card).to_contain_text(friend)
        await page.get_by_role("button", name="Emoji and commands").click()
        for command in await page.locator("#commands button").all():
            await command.click()
        await expect(chat).to_contain_text("/deleteme")  # the answer to /help, which is last
    assert read_errors(capfd) == "Starting the bot ...\n"


async def test_my_guesses_popup_shows_one_guess_per_line(page: Page) -> None:
    emoji = await page.locator("#emoji button").all_text_contents()
    for each in emoji[:3]:
        await send(page, each * 4)
        await expect(page.locator(".buttons").last).to_contain_text(each * 4)
    await press(page, "Mine")
    alert = page.locator("#alert")
    await expect(alert).to_be_visible()
    lines = (await alert.inner_text()).splitlines()
    assert sum("%" in line for line in lines) == 3
    assert not any(line.endswith("·") for line in lines)


@pytest.mark.provokes_bug
async def test_demo_bot_exception_is_shown_with_its_message(
    tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    async with start_demo(tmp_path) as demo:
        await demo.read_url()
        bot = await demo.wait_for_bot()
        async with connect(bot.environ()["REDIS_URL"]) as redis:
            guesses = Lanes(redis, GUESS_QUEUE, job_kind="JOB")
            await guesses.enqueue(from_name("ROM", "room"), from_name("JOB", "job"), b"{}")
        message = "UnreadableGuessError: unsupported guess payload format"
        await wait_until(lambda: message in read_errors(capfd), "the message is shown")


async def does_your_guess_overtake(page: Page, queue: str) -> bool:
    """Flood a queue. Return whether your guess is scored before an earlier one of the flood."""
    button = page.locator(f"#{queue} button")
    await button.click()
    await expect(button).to_contain_text("again")
    await expect(page.locator(f"#{queue} .count")).to_have_text("300 of 300 scored")
    state = await (await page.request.get(f"{page.url}state")).json()
    waits = state["runs"][queue]["waits"]
    (yours,) = [wait for wait in waits if wait["sender"] == "you"]
    earlier = waits[1]  # the slowed bot doesn't reach it before the flood ends
    return bool(yours["scored_s"] < earlier["scored_s"])


async def check_results_replace_illustrations(page: Page, remaining: list[str]) -> None:
    for queue in ("fifo", "lanes"):
        await expect(page.locator(f"#{queue} figure")).to_be_visible(visible=queue in remaining)
        await expect(page.locator(f"#{queue} svg")).to_be_visible(visible=queue not in remaining)
    await expect(page.get_by_text("Each bar is a guess")).to_be_visible()
    assert await page.evaluate(_READ_OVERFLOW) == [0, 0]


async def test_flood_delays_visitor_guess_with_fifo_but_not_with_fair_queue(
    page: Page,
) -> None:
    async def shorten_flood(route: Route) -> None:
        action = route.request.post_data_json or {}
        await route.continue_(post_data=action | {"duration_s": _FLOOD_S})

    await page.route("**/act", shorten_flood)
    await page.set_viewport_size({"width": 390, "height": 780})
    await send(page, "/pause")  # the page's first hint
    await expect(page.get_by_role("log")).to_contain_text("paused the game")
    assert not await does_your_guess_overtake(page, "fifo")
    await expect(page.locator("#fifo dl .slow")).to_be_visible()
    for wait in await page.locator("#fifo dd").all():
        await expect(wait).to_be_in_viewport(ratio=1)
    await page.set_viewport_size(LAPTOP)
    await check_results_replace_illustrations(page, remaining=["lanes"])
    assert await does_your_guess_overtake(page, "lanes")
    await expect(page.locator("dd", has_text=" s")).to_have_count(4)
    await check_results_replace_illustrations(page, remaining=[])
    await page.locator("#fifo button").click()  # Ctrl-C must also end a running flood

    await page.goto(f"{page.url}console")
    await page.get_by_role("link", name="Flooders").click()
    plot = page.locator(".tile", has_text="Waiting guesses").locator("polyline")
    points = await plot.get_attribute("points")
    assert len(str(points).split()) > 4  # sampled before the page was open


async def test_ctrl_c_cleans_up_while_the_bot_is_starting(
    tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    async with start_demo(tmp_path) as demo:
        await demo.wait_for_bot()
    assert demo.process.returncode == 0
    assert "Traceback" not in read_errors(capfd)
