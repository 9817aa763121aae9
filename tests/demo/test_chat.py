"""How the demo draws a message."""

import re

from bot.texts.translator import render_time_of_day
from demo.chat import draw
from testbed.fake_telegram import Chat


async def test_time_in_a_text_is_in_the_same_zone_as_the_messages_clock(group: Chat) -> None:
    message = group.create_message(group.owner)
    message.html = render_time_of_day(message.sent_ms, "Pacific/Chatham")

    in_text, on_clock = re.findall(r"\d+:\d\d", draw(message, group.owner))

    assert in_text == on_clock
