"""The optimized bot: `OptimizedGame` on aiogram."""

import os
from contextlib import suppress
from typing import Final

import aiosqlite
import uvloop
from aiogram import Bot, Dispatcher
from aiogram.client.session.aiohttp import AiohttpSession
from aiogram.client.telegram import TelegramAPIServer
from aiogram.exceptions import TelegramBadRequest
from aiogram.filters import Command
from aiogram.types import CallbackQuery, InlineKeyboardButton, InlineKeyboardMarkup, Message
from pydantic_core import from_json

from benchmarks.plain.game import DATABASE, KEYBOARD, OptimizedGame
from bot.runtime.lifecycle import tune_interpreter

_CONNECTIONS: Final = 300
"""The default pool size of 100 limits throughput on fast cores, and 1,000 was no faster."""

dispatcher = Dispatcher(disable_fsm=True)  # the FSM middleware would run for every update


class _Client:
    def __init__(self, bot: Bot) -> None:
        self._bot = bot
        self._keyboard = InlineKeyboardMarkup(inline_keyboard=list(map(_build_row, KEYBOARD)))

    async def send_board(self, tg_chat_id: int, html: str) -> int:
        board = await self._bot.send_message(
            tg_chat_id, html, parse_mode="HTML", reply_markup=self._keyboard
        )
        return board.message_id

    async def edit_board(self, tg_chat_id: int, board_id: int, html: str) -> None:
        with suppress(TelegramBadRequest):
            await self._bot.edit_message_text(
                html,
                chat_id=tg_chat_id,
                message_id=board_id,
                parse_mode="HTML",
                reply_markup=self._keyboard,
            )

    async def delete_board(self, tg_chat_id: int, board_id: int) -> None:
        with suppress(TelegramBadRequest):
            await self._bot.delete_message(tg_chat_id, board_id)

    async def show_toast(self, query_id: str, text: str) -> None:
        await self._bot.answer_callback_query(query_id, text)


def _parse_response(content: str) -> object:
    """Drop the keyboards that Telegram echoes back, to skip validating them. Codemojex does too."""
    response = from_json(content)
    match response.get("result"):
        case dict(message):
            message.pop("reply_markup", None)
        case list(updates):
            for update in updates:
                update.get("callback_query", {}).get("message", {}).pop("reply_markup", None)
    return response


def _build_row(labels: list[str]) -> list[InlineKeyboardButton]:
    return [InlineKeyboardButton(text=label, callback_data=label) for label in labels]


@dispatcher.message(Command("newgame"))
async def _start_round(message: Message, game: OptimizedGame) -> None:
    await game.start_round(message.chat.id)


# No filter: aiogram would run ``F.text`` in a thread, for each update.
@dispatcher.message()
async def _handle_text(message: Message, game: OptimizedGame) -> None:
    if message.from_user and message.text:
        name = message.from_user.first_name
        await game.handle_text(message.chat.id, message.message_id, name, message.text)


@dispatcher.callback_query()
async def _handle_press(query: CallbackQuery, game: OptimizedGame) -> None:
    if query.message and query.data:
        user = query.from_user
        await game.handle_press(
            query.message.chat.id, query.id, user.id, user.first_name, query.data
        )


async def _main() -> None:
    api = TelegramAPIServer.from_base(os.environ["CODEMOJEX_TELEGRAM_API"])
    session = AiohttpSession(api=api, limit=_CONNECTIONS, json_loads=_parse_response)
    bot = Bot(os.environ["TELEGRAM_TOKEN"], session)
    async with aiosqlite.connect(DATABASE) as database:
        game = OptimizedGame(_Client(bot), database)
        await game.load()
        await dispatcher.start_polling(bot, game=game)


if __name__ == "__main__":
    tune_interpreter()
    uvloop.run(_main())
