import pytest

from bot.settings import Settings
from bot.telegram.keyboards import build_round_keyboard
from bot.texts.render import Renderer
from engine.game.rules import ALL_SIZES
from engine.game.themes import THEMES
from engine.ids import RoomId, RoundId
from testbed.fake_telegram import Chat, FakeTelegram, User
from testbed.rounds import read_round, start_round


@pytest.mark.parametrize(
    ("size", "widths"),
    [("easy", [4, 4]), ("daily-5", [5, 5]), ("normal", [6, 6]), ("classic", [6, 5, 5])],
)
def test_keys_are_spread_evenly_with_at_most_six_in_a_row(size: str, widths: list[int]) -> None:
    emoji = THEMES["fruits"].emoji[: ALL_SIZES[size].emoji]
    room_id = RoomId("ROM00000000001")
    keyboard = build_round_keyboard(Renderer(), room_id, RoundId("RND00000000001"), emoji, None)
    *keys, _actions, _links = keyboard.inline_keyboard
    assert [len(row) for row in keys] == widths
    assert tuple(key.text for row in keys for key in row) == emoji


@pytest.mark.parametrize("migrated_database_url", ["sqlite"], indirect=True)
async def test_welcome_daily_and_reveal_offer_to_add_the_bot_to_a_group(
    telegram: FakeTelegram, bot: Settings, group: Chat, ana: User
) -> None:
    private = telegram.private(ana)
    await private.send(ana, "/start")
    welcome = await private.wait_for("Welcome")
    await private.send(ana, "/today")
    await private.wait_for("6 guesses")
    daily = await read_round(bot, private)
    await private.send(ana, "".join(daily.theme.emoji_of(daily.secret)))
    result = await private.wait_for("with your first guess!")
    right, _ = await start_round(bot, group, ana)
    await group.send(ana, right)
    reveal = await group.wait_for("cracked it")
    url = f"https://t.me/{telegram.bot.username}?startgroup=play"
    for message in (welcome, result, reveal):
        assert any({"text": "👥 Add to a group", "url": url} in row for row in message.keyboard)
    telegram.assert_clean()
