"""Buttons stay in chats, so their callback data must keep its format."""

import pytest

from bot.telegram.buttons import callback_data
from engine.game.settings import Choice, MenuPage, Setting
from engine.ids import ROOM, ROUND, RoomId, RoundId

ROUND_ID = RoundId(f"{ROUND}0KHTOWnGLuC")
ROOM_ID = RoomId(f"{ROOM}0KHTOWnGLuC")


@pytest.mark.parametrize(
    ("action", "data"),
    [
        (callback_data.AddEmoji(ROUND_ID, 0), "t0KHTOWnGLuC:0"),
        (callback_data.AddEmoji(ROUND_ID, 15), "t0KHTOWnGLuC:15"),
        (callback_data.EraseEmoji(ROUND_ID), "e0KHTOWnGLuC"),
        (callback_data.SubmitGuess(ROUND_ID), "g0KHTOWnGLuC"),
        (callback_data.ShowOwnGuesses(ROUND_ID), "m0KHTOWnGLuC"),
        (callback_data.RunCommand(ROOM_ID, "/newgame easy"), "r0KHTOWnGLuC/newgame easy"),
        (callback_data.RunCommand(None, "/rules"), "/rules"),
        (MenuPage(), "o::0:"),
        (MenuPage(Setting.ZONE, 16, offset_minutes=0), "o:zone:16:0"),
        (Choice(Setting.PAUSE_ALL, "hour"), "c:pause_all:hour"),
        (Choice(Setting.ZONE, "Asia/Kolkata"), "c:zone:Asia/Kolkata"),
    ],
)
def test_callback_data_round_trip(action: callback_data.Action, data: str) -> None:
    assert callback_data.encode(action) == data
    assert callback_data.decode(data) == action


@pytest.mark.parametrize(
    "data",
    ["", "g", "x0KHTOWnGLuC", "t0KHTOWnGLuC", "t0KHTOWnGLuC:-1", "e0KHTOWnGLuC:1", "r0/rules"],
)
def test_unknown_data_is_rejected(data: str) -> None:
    assert callback_data.decode(data) is None


@pytest.mark.parametrize("command", ["/g 1", "/privacy", "/deleteme", "/deleteme now", "/todays"])
def test_command_without_a_button_is_rejected(command: str) -> None:
    """Otherwise a muted member could forge callback data to make the bot post."""
    assert callback_data.decode(command) is None


@pytest.mark.parametrize("setting", Setting)
def test_forged_choice_is_rejected(setting: Setting) -> None:
    for value in ("24", "-1", "daily", "../etc/passwd", "Delhi"):
        assert callback_data.decode(f"c:{setting}:{value}") is None
