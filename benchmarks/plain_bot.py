"""The control for ``groups.py`` and ``taps.py``: the game on aiogram, without a queue.

A typed guess costs it the same work as Codemojex. It reads the round from SQLite, stores the guess,
and shows the board with its keys. A tapped guess gets only a toast, and drafts are in memory.
It obeys no rate limit, knows no deadline, pause or ban, and takes no turns among chats. A crash
loses the updates that it was handling.
"""

import os
import random
from collections import defaultdict
from contextlib import suppress
from functools import cache
from typing import Final

import aiosqlite
import uvloop
from aiogram import Bot, Dispatcher, F
from aiogram.client.default import DefaultBotProperties
from aiogram.client.session.aiohttp import AiohttpSession
from aiogram.client.telegram import TelegramAPIServer
from aiogram.exceptions import TelegramBadRequest
from aiogram.filters import Command
from aiogram.filters.callback_data import CallbackData
from aiogram.types import CallbackQuery, InlineKeyboardMarkup, Message
from aiogram.utils.keyboard import InlineKeyboardBuilder

_EMOJI: Final = list("🐶🐱🐭🐹🐰🦊🐻🐼🐨🐯🦁🐮")
_PLACES: Final = 5
_TITLE: Final = "🧩 Round 1 · Find 5 different emoji, in order."
_SCHEMA: Final = """
PRAGMA journal_mode = WAL;
CREATE TABLE rounds (chat INTEGER PRIMARY KEY, secret, board);
CREATE TABLE guesses (id INTEGER PRIMARY KEY, chat, name, guess, percent);
CREATE INDEX guesses_of_chat ON guesses (chat, id);
"""
_SELECT_LATEST: Final = (
    "SELECT guess, percent, name FROM guesses WHERE chat = ? ORDER BY id DESC LIMIT 4"
)

dispatcher = Dispatcher()
drafts: dict[tuple[int, int], str] = defaultdict(str)


class Tap(CallbackData, prefix="tap"):
    emoji: str


@cache
def build_keyboard() -> InlineKeyboardMarkup:
    keyboard = InlineKeyboardBuilder()
    for emoji in _EMOJI:
        keyboard.button(text=emoji, callback_data=Tap(emoji=emoji))
    for tool in ("⌫", "Guess", "Mine", "Rules"):
        keyboard.button(text=tool, callback_data=tool)
    keyboard.adjust(6)
    return keyboard.as_markup()


@dispatcher.startup()
async def open_database() -> None:
    database = await aiosqlite.connect("plain.sqlite")
    await database.executescript(_SCHEMA)
    dispatcher["database"] = database


@dispatcher.message(Command("newgame"))
async def start_round(message: Message, database: aiosqlite.Connection) -> None:
    secret = "".join(random.sample(_EMOJI, _PLACES))
    board = await message.answer(_TITLE, reply_markup=build_keyboard())
    row = (message.chat.id, secret, board.message_id)
    await database.execute("INSERT INTO rounds VALUES (?, ?, ?)", row)
    await database.commit()


@dispatcher.callback_query(Tap.filter())
async def add_emoji(query: CallbackQuery, callback_data: Tap) -> None:
    assert query.message is not None
    key = query.message.chat.id, query.from_user.id
    drafts[key] += callback_data.emoji
    await query.answer(drafts[key])


@dispatcher.callback_query(F.data == "Guess")
async def submit_draft(query: CallbackQuery, database: aiosqlite.Connection) -> None:
    assert query.message is not None
    chat_id = query.message.chat.id
    guess = drafts.pop((chat_id, query.from_user.id), "")
    percent, _ = await score(database, chat_id, query.from_user.first_name, guess)
    await query.answer(f"{guess} {percent}%")


@dispatcher.message(F.text, F.from_user)
async def submit_text(message: Message, bot: Bot, database: aiosqlite.Connection) -> None:
    """Edit the board if it is right above the guess, and otherwise move it below."""
    assert message.from_user is not None
    assert message.text is not None
    chat_id = message.chat.id
    _, board_id = await score(database, chat_id, message.from_user.first_name, message.text)
    rows = await database.execute_fetchall(_SELECT_LATEST, [chat_id])
    lines = [f"{guess} <b>{percent}%</b> {name}" for guess, percent, name in rows]
    html = "\n".join([_TITLE, *lines])
    keyboard = build_keyboard()
    if message.message_id == board_id + 1:
        with suppress(TelegramBadRequest):  # a later guess has moved it already
            await bot.edit_message_text(
                html, chat_id=chat_id, message_id=board_id, reply_markup=keyboard
            )
        return
    board = await message.answer(html, reply_markup=keyboard)
    await database.execute(
        "UPDATE rounds SET board = ? WHERE chat = ?", [board.message_id, chat_id]
    )
    await database.commit()
    with suppress(TelegramBadRequest):  # another guess has moved it, too
        await bot.delete_message(chat_id, board_id)


async def score(
    database: aiosqlite.Connection, chat_id: int, name: str, guess: str
) -> tuple[int, int]:
    """Store a guess. Return its percentage, and the ID of the chat's board."""
    query = "SELECT secret, board FROM rounds WHERE chat = ?"
    ((secret, board_id),) = await database.execute_fetchall(query, [chat_id])
    pairs = zip(guess, secret, strict=False)
    percent = 100 * sum(guessed == hidden for guessed, hidden in pairs) // _PLACES
    row = (chat_id, name, guess, percent)
    await database.execute("INSERT INTO guesses VALUES (NULL, ?, ?, ?, ?)", row)
    await database.commit()
    return percent, board_id


if __name__ == "__main__":
    session = AiohttpSession(api=TelegramAPIServer.from_base(os.environ["TELEGRAM_API"]))
    defaults = DefaultBotProperties(parse_mode="HTML")
    uvloop.run(dispatcher.start_polling(Bot(os.environ["TELEGRAM_TOKEN"], session, defaults)))
