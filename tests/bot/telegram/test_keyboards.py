import pytest

from bot.telegram.keyboards import build_round_keyboard
from bot.texts.render import Renderer
from engine.game.rules import ALL_SIZES
from engine.game.themes import THEMES
from engine.ids import RoomId, RoundId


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
