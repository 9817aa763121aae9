"""Follows a chat's links to the daily and the Mini App, as a Telegram client does."""

import asyncio
import json
import time

from init_data_py import sign

from testbed.fake_telegram import Chat, FakeTelegram, Message, User
from testbed.waiting import TIMEOUT_S


async def open_from(message: Message, user: User, private: Chat) -> None:
    """Press *Daily puzzle* under a group message, and follow its link."""
    press = await message.chat.press(user, message, "Daily puzzle")
    await asyncio.wait_for(press.answer, TIMEOUT_S)
    await private.send(user, f"/start {press.url.partition('?start=')[2]}")
    await private.wait_for("6 guesses")


def launch_data(telegram: FakeTelegram, user: User, *, bot: str = "", age_s: int = 0) -> str:
    """Build the init data that identifies a user to the Mini App."""
    fields = {
        "user": json.dumps(user.to_dict()),
        "chat_type": "supergroup",
    }
    return sign(fields, bot or telegram.token, auth_date=int(time.time()) - age_s)


async def read_link(group: Chat) -> str:
    """Return the ``startapp`` parameter of the Mini App button on the board."""
    message = await group.wait_for("Round 1")
    link: str = message.keyboard[-1][-1]["url"]
    address, _, start = link.partition("?startapp=")
    assert address == "https://t.me/codemojex_bot"
    return start
