"""A player follows a game night without leaving the Mini App."""

import re
import time
from collections.abc import Callable
from typing import Final

import pytest
import pytest_asyncio
from playwright.async_api import Browser, expect

from bot.texts.translations import TRANSLATIONS
from bot.web.miniapp import feed
from engine import redis_keys
from engine.game.model import Account
from engine.game.nights import NIGHT_MS
from engine.service.operators.actions import set_global_pause
from engine.service.play.miniapp_views import NIGHT_RESULT_MS, read_room_view
from engine.service.play.nights import steps
from engine.service.play.nights.timer import run_due_nights
from testbed.browser import MiniAppPlayer
from testbed.room import ANA, BEN, MIRA, OLGA, Room
from tests.bot.web.miniapp.axe import check_with_axe
from tests.bot.web.miniapp.playing import win_rounds
from tests.engine.service.deleting import press_delete
from tests.support.browser import NARROW_PHONE

pytestmark = pytest.mark.slow

type PassTime = Callable[[int], None]

BREAK_MS: Final = 10 * 60_000
"""Long enough that no countdown runs out on a busy machine."""
COUNTDOWN: Final = re.compile(r"^The next round starts in \d+:\d\d\.$")


@pytest.fixture(autouse=True)
def long_break(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(steps, "BREAK_MS", BREAK_MS)


@pytest.fixture
def quick_reloads(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(feed, "_NIGHT_RELOAD_S", 0.1)


@pytest_asyncio.fixture(loop_scope="session")
async def ana(room: Room, address: str, browser: Browser) -> MiniAppPlayer:
    """Ana in the first round of a night."""
    await room.post("/endgame")
    await room.post("/gamenight")
    return await MiniAppPlayer.open(browser, address, **NARROW_PHONE)


async def see_table(player: MiniAppPlayer, *rows: str) -> None:
    await expect(player.page.locator("#night-table li:visible")).to_have_text(list(rows))


async def test_player_follows_a_night_to_its_winner_without_a_tap(
    room: Room, ana: MiniAppPlayer, pass_time: PassTime
) -> None:
    page = ana.page
    await expect(page.locator("#night-line")).to_have_text(re.compile(r"night until \d+:\d\d"))
    await ana.tap(0, 1)
    await win_rounds(room, BEN)
    await see_table(ana, "1 Ben 1 win")
    await expect(page.locator("#night-break")).to_have_text(COUNTDOWN)
    await expect(page.locator("#spoken")).to_contain_text("The next round starts in")
    await ana.see("The code never changed")
    await expect(page.locator("#panel button")).to_have_count(0)

    pass_time(BREAK_MS)
    await run_due_nights(room.services)
    await ana.see("Pick 4 emoji")
    await expect(page.locator("#night")).to_be_hidden()
    await expect(page.locator("#spoken")).to_contain_text("The next round has begun")

    await win_rounds(room, ANA, BEN)
    await see_table(ana, "1 Ben 2 wins", "2 You 1 win")
    await room.post("/endgame")
    await expect(page.locator("#night-title")).to_have_text("🏆 Ben wins the evening!")
    await expect(page.locator("#spoken")).to_have_text("🏆 Ben wins the evening!")
    await ana.see("Again")
    assert ana.errors == []


async def test_result_stays_for_a_moment_if_the_break_is_skipped(
    room: Room, ana: MiniAppPlayer
) -> None:
    await ana.page.clock.install()
    await ana.page.clock.pause_at(time.time() + 60)
    await win_rounds(room, BEN)
    await see_table(ana, "1 Ben 1 win")
    await room.post("/newgame")
    await ana.see("The next round has begun. Join in!")
    await ana.page.clock.run_for(4_000)
    await expect(ana.page.locator("body")).to_have_attribute("data-state", "open")


async def test_next_round_waits_until_the_help_is_closed(room: Room, ana: MiniAppPlayer) -> None:
    await win_rounds(room, BEN)
    await see_table(ana, "1 Ben 1 win")
    await ana.page.locator("#help").tap()
    await room.post("/newgame")
    await ana.see("The next round has begun. Join in!")
    await expect(ana.page.locator("body")).to_have_attribute("data-state", "over")
    await ana.page.keyboard.press("Escape")
    await expect(ana.page.locator("body")).to_have_attribute("data-state", "open")


async def test_break_says_what_comes_next_after_a_reload_and_in_pauses(
    room: Room, ana: MiniAppPlayer, pass_time: PassTime
) -> None:
    status = ana.page.locator("#night-break")
    await win_rounds(room, BEN)
    await ana.page.reload()
    await expect(status).to_have_text(COUNTDOWN)
    await check_with_axe(ana.page)
    await room.services.redis.set(redis_keys.WATERMARK, 0)  # pending updates delay the next round
    pass_time(BREAK_MS)
    await ana.page.reload()
    await expect(status).to_have_text("The next round starts in a moment.")
    await room.post("/pause now")
    await expect(status).to_contain_text("no new round during the pause")
    await set_global_pause(room.services, OLGA, is_paused=True)
    await room.post("/resume")
    await ana.see("The bot's team has paused scoring.")
    await expect(status).to_contain_text("no new round during the pause")
    await set_global_pause(room.services, OLGA, is_paused=False)
    await run_due_nights(room.services)
    await ana.see("Pick 4 emoji")


@pytest.mark.usefixtures("quick_reloads")
async def test_night_ends_on_time_in_a_break_and_its_result_expires(
    room: Room, ana: MiniAppPlayer, pass_time: PassTime
) -> None:
    pass_time(NIGHT_MS - 120_000)
    await win_rounds(room, ANA)
    await ana.see("Game night is nearly over.")
    pass_time(180_000)
    await run_due_nights(room.services)
    await expect(ana.page.locator("#night-title")).to_have_text("🏆 You win the evening!")
    pass_time(NIGHT_RESULT_MS)
    await expect(ana.page.locator("#night")).to_be_hidden()
    await expect(ana.page.locator("#night-line")).to_be_hidden()


async def test_round_that_outlasts_the_night_names_the_winner_in_its_header(
    room: Room, ana: MiniAppPlayer, pass_time: PassTime
) -> None:
    await win_rounds(room, BEN)
    await room.post("/newgame")
    await room.post("/pause now")
    pass_time(NIGHT_MS + 60_000)
    await run_due_nights(room.services)
    await expect(ana.page.locator("#night-line")).to_have_text("🏆 Ben wins the evening!")
    await expect(ana.page.locator("#keyboard")).to_be_visible()


async def test_winner_stays_on_screen_when_an_ordinary_round_begins(
    room: Room, ana: MiniAppPlayer
) -> None:
    await win_rounds(room, BEN)
    await room.post("/endgame")
    await ana.see("Game night is over.")
    await room.post("/newgame")
    await ana.see("Join in!")
    await see_table(ana, "1 Ben 1 win")


@pytest.mark.usefixtures("quick_reloads")
@pytest.mark.parametrize("how", ["ignored", "deleted"])
async def test_hidden_winner_who_missed_the_last_round_leaves_an_open_table(
    room: Room, ana: MiniAppPlayer, how: str
) -> None:
    await win_rounds(room, BEN, BEN, MIRA)
    await see_table(ana, "1 Ben 2 wins", "2 Mira 1 win")
    await room.post("/endgame")
    await ana.see("Ben wins the evening!")
    await (room.post("/ignore", replied_to=BEN) if how == "ignored" else press_delete(room))
    await see_table(ana, "1 Mira 1 win")
    assert "Ben" not in await ana.page.locator("body").inner_html()


async def test_tie_of_twelve_lists_eleven_names_as_text(room: Room, ana: MiniAppPlayer) -> None:
    names = [f"<i>{{name}}$& {number}" for number in range(12)]
    await win_rounds(room, *(Account(100 + number, name) for number, name in enumerate(names)))
    await room.post("/endgame")
    await ana.see("It's a tie")
    listed = [*names[:10], names[-1]]  # the winner of the round on screen is always listed
    await see_table(ana, *(f"1 {name} 1 win" for name in listed), "and 1 more")


@pytest.mark.parametrize("language", ["es", "pt-br", "ru", "ar", "id"])
async def test_night_is_translated(
    room: Room, address: str, browser: Browser, language: str
) -> None:
    strings = TRANSLATIONS[language]
    await room.post("/gamenight")
    await win_rounds(room, ANA)
    ana = await MiniAppPlayer.open(browser, address, locale=language)
    await ana.see(strings["night_leaders"])
    assert not re.search("night|round|win", await ana.page.locator("body").inner_text())
    await room.post("/endgame")
    await ana.see(strings["miniapp_night_won_by_you"])


async def test_open_round_reads_no_table_and_an_ordinary_one_no_night(
    room: Room, statements: list[str]
) -> None:
    async def count_night_queries() -> int:
        room_id = (await room.round()).room_id
        statements.clear()
        await read_room_view(room.services, room_id)
        return sum("FROM nights" in statement for statement in statements)

    assert await count_night_queries() == 0
    await room.post("/gamenight")
    assert await count_night_queries() == 1
