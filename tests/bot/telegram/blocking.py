"""Blocks chats of the fake Telegram."""

from engine.game.model import ChatLocation
from engine.service.core.context import Services
from engine.service.operators.blocks import set_block
from testbed.fake_telegram import Chat
from testbed.room import OLGA
from testbed.waiting import wait_until


async def block(services: Services, chat: Chat, *, is_blocked: bool = True) -> None:
    await set_block(services, OLGA, ChatLocation(chat.id, title=chat.title), is_blocked=is_blocked)


def has_bot_left(chat: Chat) -> bool:
    return chat.members[chat.telegram.bot.id].status == "left"


async def wait_until_left(chat: Chat) -> None:
    await wait_until(lambda: has_bot_left(chat), "the bot has left", poll_ms=20)
