from copy import replace

import pytest
from redis.asyncio import Redis

from bot.settings import Settings
from bot.telegram.buttons.keyboards import build_board_keyboard
from bot.texts.render import Renderer
from engine.game.rules import ALL_SIZES
from engine.ids import RoomId
from testbed.fake_telegram import Chat, FakeTelegram, User
from testbed.rounds import read_round, start_round
from testbed.waiting import wait_until
from tests.bot.telegram.guessing import hold_messages
from tests.bot.texts.boards import build_empty_board

_ROOM_ID = RoomId("ROM00000000001")


@pytest.mark.parametrize(
    ("size", "widths"),
    [("easy", [4, 4]), ("daily-5", [5, 5]), ("normal", [6, 6]), ("classic", [6, 5, 5])],
)
def test_buttons_are_spread_evenly_with_at_most_six_per_row(size: str, widths: list[int]) -> None:
    board = build_empty_board(ALL_SIZES[size])
    keyboard = build_board_keyboard(Renderer(), _ROOM_ID, board, "https://a")
    *keys, tools = keyboard
    assert [len(row) for row in keys] == widths
    assert tuple(key["text"] for row in keys for key in row) == board.keyboard
    assert [tool["text"] for tool in tools] == ["⌫", "Guess", "Mine", "Rules", "App"]


def test_emoji_buttons_show_whether_emoji_is_ruled_out_or_in_the_code() -> None:
    board = replace(build_empty_board(ALL_SIZES["easy"]), ruled_out=("🍎",), in_code=("🍐",))
    keyboard = build_board_keyboard(Renderer(), _ROOM_ID, board, None)
    keys = keyboard[0][:3]
    assert [(key["text"], key.get("style")) for key in keys] == [
        ("🍎✕", None),
        ("🍐✓", "primary"),
        ("🍊", None),
    ]


@pytest.mark.usefixtures("bot")
async def test_merged_replies_keep_all_their_buttons(
    telegram: FakeTelegram, redis: Redis, ana: User
) -> None:
    private = telegram.private(ana)
    await private.send(ana, "/start")
    await private.wait_for("Welcome")
    async with hold_messages(telegram, redis):
        for text in ("/deleteme", "please", "please"):
            await private.send(ana, text)
    await wait_until(lambda: len(private.sent) == 2, "one message answers all three")
    assert private.sent[-1].message.labels == ["Delete my data", "▶ Play", "The rules"]


@pytest.mark.usefixtures("no_chat_limits")
async def test_round_over_buttons_lead_to_an_easier_or_harder_round_in_one_row(
    bot: Settings, group: Chat, ana: User
) -> None:
    right, _ = await start_round(bot, group, ana)
    await group.send(ana, right)
    over = await group.wait_for("cracked it")
    for number, label in enumerate(["Harder round", "Easier round"], start=2):
        assert len(over.keyboard) == 1
        await group.press(ana, over, label)
        await group.wait_for(f"Round {number}")
        await group.send(ana, "/endgame")
        over = await group.wait_for("It was", number)
    assert over.labels == ["▶ Next round"]


@pytest.mark.usefixtures("no_chat_limits")
async def test_add_to_group_button_appears_on_welcome_and_private_results(
    telegram: FakeTelegram, bot: Settings, ana: User
) -> None:
    private = telegram.private(ana)
    await private.send(ana, "/start")
    welcome = await private.wait_for("Welcome")
    await private.send(ana, "/today")
    await private.wait_for("6 guesses")
    daily = await read_round(bot, private)
    await private.send(ana, "".join(daily.theme.emoji_of(daily.secret)))
    result = await private.wait_for("with your first guess!")
    right, _ = await start_round(bot, private, ana)
    await private.send(ana, right)
    reveal = await private.wait_for("cracked it!")
    url = f"https://t.me/{telegram.bot.username}?startgroup=play"
    for message in (welcome, result, reveal):
        assert [{"text": "👥 Add to a group", "url": url}] in message.keyboard, "in its own row"
    telegram.assert_clean()
