"""The simple bot: `SimpleGame` on python-telegram-bot."""

import asyncio
import os
from contextlib import suppress
from functools import partial
from typing import Final

import aiohttp
import aiosqlite
import uvloop
from telegram import Bot, InlineKeyboardButton, InlineKeyboardMarkup, Update
from telegram.error import BadRequest
from telegram.ext import Application, CallbackQueryHandler, CommandHandler, MessageHandler, filters
from telegram.request import BaseRequest, RequestData

from benchmarks.plain.game import DATABASE, KEYBOARD, SimpleGame
from bot.runtime.lifecycle import tune_interpreter

_CONNECTIONS: Final = 300


class _AiohttpRequest(BaseRequest):
    """An aiohttp transport, as in the other bots. The default, httpx, would dominate CPU time."""

    read_timeout = None

    async def initialize(self) -> None:
        self._session = aiohttp.ClientSession(connector=aiohttp.TCPConnector(limit=_CONNECTIONS))

    async def shutdown(self) -> None:
        await self._session.close()

    async def do_request(
        self,
        url: str,
        method: str,
        request_data: RequestData | None = None,
        *_: object,
        **__: object,
    ) -> tuple[int, bytes]:
        body = request_data.json_payload if request_data else None
        headers = {"Content-Type": "application/json"}
        async with self._session.request(method, url, data=body, headers=headers) as response:
            return response.status, await response.read()


class _Client:
    def __init__(self, bot: Bot) -> None:
        self._bot = bot
        self._keyboard = InlineKeyboardMarkup(list(map(_build_row, KEYBOARD)))

    async def send_board(self, tg_chat_id: int, html: str) -> int:
        board = await self._bot.send_message(
            tg_chat_id, html, parse_mode="HTML", reply_markup=self._keyboard
        )
        return board.message_id

    async def edit_board(self, tg_chat_id: int, board_id: int, html: str) -> None:
        with suppress(BadRequest):
            await self._bot.edit_message_text(
                html, tg_chat_id, board_id, parse_mode="HTML", reply_markup=self._keyboard
            )

    async def delete_board(self, tg_chat_id: int, board_id: int) -> None:
        with suppress(BadRequest):
            await self._bot.delete_message(tg_chat_id, board_id)

    async def show_toast(self, query_id: str, text: str) -> None:
        await self._bot.answer_callback_query(query_id, text)


def _build_row(labels: list[str]) -> list[InlineKeyboardButton]:
    return [InlineKeyboardButton(label, callback_data=label) for label in labels]


async def _start_round(game: SimpleGame, update: Update, _context: object) -> None:
    if update.message:
        await game.start_round(update.message.chat_id)


async def _handle_text(game: SimpleGame, update: Update, _context: object) -> None:
    message = update.message
    if message and message.from_user and message.text:
        name = message.from_user.first_name
        await game.handle_text(message.chat_id, message.message_id, name, message.text)


async def _handle_press(game: SimpleGame, update: Update, _context: object) -> None:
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
        .request(_AiohttpRequest())
        .get_updates_request(_AiohttpRequest())
        .concurrent_updates(_CONNECTIONS)
        .build()
    )
    loop = uvloop.new_event_loop()
    asyncio.set_event_loop(loop)
    database = loop.run_until_complete(aiosqlite.connect(DATABASE))
    game = SimpleGame(_Client(application.bot), database)
    loop.run_until_complete(game.load())
    application.add_handler(CommandHandler("newgame", partial(_start_round, game)))
    application.add_handler(MessageHandler(filters.TEXT, partial(_handle_text, game)))
    application.add_handler(CallbackQueryHandler(partial(_handle_press, game)))
    application.run_polling(close_loop=False)
    loop.run_until_complete(database.close())


if __name__ == "__main__":
    tune_interpreter()
    _main()
