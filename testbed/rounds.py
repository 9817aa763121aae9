"""Plays rounds in a simulated chat, and reads their secret codes from the bot's database."""

import asyncio
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from itertools import takewhile
from typing import Final

from bot.settings import Settings
from bot.telegram.buttons import callback_data
from bot.telegram.buttons.keyboards import IN_CODE_SIGN, RULED_OUT_SIGN
from engine.game.model import Round
from engine.ids import RoundId
from engine.store import rooms, rounds
from engine.store.database import Database
from engine.store.statements import Connection
from testbed.fake_telegram import Chat, Message, User
from testbed.waiting import TIMEOUT_S, wait_until

_BOARD_TITLE: Final = re.compile("(🧩 .*|🌙 Game night) · ")
"""The board of a game night is recognized only in English."""


async def start_round(
    bot: Settings, chat: Chat, user: User, words: str = "", *, topic_id: int = 0
) -> tuple[str, str]:
    """Start a round, and return a right guess and a wrong one."""
    earlier_round_ids = {None, *map(find_round_id, chat.messages.values())}

    def has_new_board() -> bool:
        return any(find_round_id(board) not in earlier_round_ids for board in live_boards(chat))

    await chat.send(user, f"/newgame {words}".strip(), topic_id=topic_id)
    await wait_until(has_new_board, "the new round has a board")
    round_ = await read_round(bot, chat, topic_id)
    emoji = round_.theme.emoji_of(round_.secret)
    return "".join(emoji), "".join(reversed(emoji))


def is_board(text: str) -> bool:
    """Return whether ``text`` is a round or daily puzzle board, in any language or pause state."""
    return _BOARD_TITLE.match(text) is not None


def find_round_id(message: Message) -> RoundId | None:
    """Return the round ID of a board with emoji buttons, or None for any other message."""
    if not message.keyboard:
        return None
    action = callback_data.decode(message.keyboard[0][0].get("callback_data", ""))
    return action.round_id if isinstance(action, callback_data.AddEmoji) else None


def live_boards(chat: Chat) -> list[Message]:
    """Return the boards that are not deleted."""
    shown = [message for message in chat.messages.values() if not message.is_deleted]
    return [message for message in shown if is_board(message.text)]


async def wait_for_score(chat: Chat, count: int = 1) -> Message:
    """Wait until ``count`` boards or edits have shown a best guess, and return the last."""
    return await chat.wait_for("%👑", count)


def list_keys(board: Message) -> list[str]:
    """Return the emoji on the board buttons, without the ruled-out and in-code suffixes."""
    keys = takewhile(lambda label: label != "⌫", board.labels)
    return [key.rstrip(RULED_OUT_SIGN + IN_CODE_SIGN) for key in keys]


async def tap(chat: Chat, user: User, *labels: str) -> str:
    """Press the board's buttons in order. Return the last toast."""
    toast = ""
    for label in labels:
        press = await chat.press(user, live_boards(chat)[-1], label)
        async with asyncio.timeout(TIMEOUT_S):
            toast = await press.answer
    return toast.replace("\u200e", "")


async def read_round(bot: Settings, chat: Chat, topic_id: int = 0) -> Round:
    """The chat's newest round."""
    async with read_database(bot) as sql:
        room = (await rooms.find_rooms(sql, [(chat.id, topic_id)]))[chat.id, topic_id]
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
