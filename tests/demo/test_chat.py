"""How the demo draws a message."""

import re

from bot.texts.translator import render_time_of_day
from demo.chat import draw
from testbed.fake_telegram import Chat


async def test_inline_times_and_message_timestamps_use_same_time_zone(group: Chat) -> None:
    message = group.create_message(group.owner)
    message.html = render_time_of_day(message.sent_ms, "Pacific/Chatham")

    in_text, on_clock = re.findall(r"\d+:\d\d", draw(message, group.owner))

    assert in_text == on_clock
