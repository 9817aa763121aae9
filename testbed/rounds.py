"""Plays rounds in a simulated chat, and reads their secret codes from the bot's database."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from itertools import takewhile

from bot.settings import Settings
from bot.telegram.keyboards import IN_CODE_SIGN, RULED_OUT_SIGN
from engine.game.model import Round
from engine.store import rooms, rounds
from engine.store.database import Database
from engine.store.statements import Connection
from testbed.fake_telegram import Chat, Message, User
from testbed.waiting import TIMEOUT_S


async def start_round(
    bot: Settings, chat: Chat, user: User, words: str = "", *, topic: int = 0
) -> tuple[str, str]:
    """Start a round, and return a right guess and a wrong one."""
    boards = len([sent for sent in chat.sent if "I hid a code" in sent.text])
    await chat.send(user, f"/newgame {words}".strip(), topic=topic)
    await chat.wait_for("I hid a code", boards + 1)
    round_ = await read_round(bot, chat, topic)
    emoji = round_.theme.emoji_of(round_.secret)
    return "".join(emoji), "".join(reversed(emoji))


def live_boards(chat: Chat) -> list[Message]:
    """Return the messages that have a round's buttons."""
    return [
        message
        for message in chat.messages.values()
        if not message.is_deleted and "Guess" in message.labels
    ]


def list_keys(board: Message) -> list[str]:
    """Return the emoji on a board's keys, without their signs."""
    keys = takewhile(lambda label: label != "⌫", board.labels)
    return [key.rstrip(RULED_OUT_SIGN + IN_CODE_SIGN) for key in keys]


async def tap(chat: Chat, user: User, *labels: str) -> str:
    """Press the board's buttons in order. Return the last toast."""
    toast = ""
    for label in labels:
        press = await chat.press(user, live_boards(chat)[-1], label)
        toast = await asyncio.wait_for(press.answer, TIMEOUT_S)
    return toast.replace("\u200e", "")


async def read_round(bot: Settings, chat: Chat, topic: int = 0) -> Round:
    """The chat's newest round."""
    async with read_database(bot) as sql:
        room = (await rooms.find_rooms(sql, [(chat.id, topic)]))[chat.id, topic]
        round_ = await rounds.newest_round(sql, room.id)
    assert round_ is not None
    return round_


@asynccontextmanager
async def read_database(bot: Settings) -> AsyncIterator[Connection]:
    async with open_database(bot) as database, database.reading() as sql:
        yield sql


@asynccontextmanager
async def open_database(bot: Settings) -> AsyncIterator[Database]:
    assert bot.database_url is not None
    database = Database(bot.database_url.get_secret_value())
    try:
        yield database
    finally:
        await database.close()
