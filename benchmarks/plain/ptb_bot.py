"""The plain game on python-telegram-bot's ``Application``."""

import asyncio
import os
from contextlib import suppress
from functools import partial
from typing import Final

import uvloop
from telegram import Bot, InlineKeyboardButton, InlineKeyboardMarkup, Update
from telegram.error import BadRequest
from telegram.ext import Application, CallbackQueryHandler, CommandHandler, MessageHandler, filters

from benchmarks.plain.game import KEYBOARD, Game

_CONCURRENT_UPDATES: Final = 24
"""The fastest of 12, 16, 24, 32, 48 and 256. With 48, the bot was less than half as fast."""


class _Client:
    def __init__(self, bot: Bot) -> None:
        self._bot = bot
        self._keyboard = InlineKeyboardMarkup(list(map(_build_row, KEYBOARD)))

    async def send_board(self, chat_id: int, html: str) -> int:
        board = await self._bot.send_message(
            chat_id, html, parse_mode="HTML", reply_markup=self._keyboard
        )
        return board.message_id

    async def edit_board(self, chat_id: int, board_id: int, html: str) -> None:
        with suppress(BadRequest):
            await self._bot.edit_message_text(
                html, chat_id, board_id, parse_mode="HTML", reply_markup=self._keyboard
            )

    async def delete_board(self, chat_id: int, board_id: int) -> None:
        with suppress(BadRequest):
            await self._bot.delete_message(chat_id, board_id)

    async def show_toast(self, query_id: str, text: str) -> None:
        await self._bot.answer_callback_query(query_id, text)


def _build_row(labels: list[str]) -> list[InlineKeyboardButton]:
    return [InlineKeyboardButton(label, callback_data=label) for label in labels]


async def _start_round(game: Game, update: Update, _context: object) -> None:
    if update.message:
        await game.start_round(update.message.chat_id)


async def _handle_text(game: Game, update: Update, _context: object) -> None:
    message = update.message
    if message and message.from_user and message.text:
        name = message.from_user.first_name
        await game.handle_text(message.chat_id, message.message_id, name, message.text)


async def _handle_press(game: Game, update: Update, _context: object) -> None:
    query = update.callback_query
    if query and query.message and query.data:
        user = query.from_user
        await game.handle_press(
            query.message.chat.id, query.id, user.id, user.first_name, query.data
        )


def _main() -> None:
    application = (
        Application.builder()
        .token(os.environ["TELEGRAM_TOKEN"])
        .base_url(f"{os.environ['CODEMOJEX_TELEGRAM_API']}/bot")
        .concurrent_updates(_CONCURRENT_UPDATES)
        .build()
    )
    loop = uvloop.new_event_loop()
    asyncio.set_event_loop(loop)
    game = loop.run_until_complete(Game.open(_Client(application.bot)))
    application.add_handler(CommandHandler("newgame", partial(_start_round, game)))
    application.add_handler(MessageHandler(filters.TEXT, partial(_handle_text, game)))
    application.add_handler(CallbackQueryHandler(partial(_handle_press, game)))
    application.run_polling()


if __name__ == "__main__":
    _main()
