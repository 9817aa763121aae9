"""A strict fake of Telegram: a Bot API over HTTP, and the people who write to the bot.

async with FakeTelegram() as telegram:
    ana = telegram.user("Ana")
    room = telegram.supergroup("Room", ana)
    ...  # start a bot with telegram.url and telegram.token
    await room.send(ana, "/newgame")
    board = await room.wait_for("Round 1")
    press = await room.press(ana, board, "🍎")
    assert await press.answer == ""
    telegram.assert_clean()
"""

from testbed.fake_telegram.chats import (
    ANONYMOUS_ADMIN,
    AUTO_FORWARD,
    CHANNEL,
    Chat,
    Message,
    Press,
    User,
)
from testbed.fake_telegram.faults import Fault
from testbed.fake_telegram.limits import GlobalLimit
from testbed.fake_telegram.methods import Call
from testbed.fake_telegram.telegram import FakeTelegram

__all__ = [
    "ANONYMOUS_ADMIN",
    "AUTO_FORWARD",
    "CHANNEL",
    "Call",
    "Chat",
    "FakeTelegram",
    "Fault",
    "GlobalLimit",
    "Message",
    "Press",
    "User",
]
