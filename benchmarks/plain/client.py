"""The Bot API calls of the minimal game, on aiogram."""

import os
from contextlib import suppress
from typing import Final

from aiogram import Bot
from aiogram.client.session.aiohttp import AiohttpSession
from aiogram.client.telegram import TelegramAPIServer
from aiogram.exceptions import TelegramBadRequest
from aiogram.types import InlineKeyboardButton, InlineKeyboardMarkup
from pydantic_core import from_json

from benchmarks.plain.game import EMOJI

_KEYBOARD: Final = (EMOJI[:6], EMOJI[6:], ["⌫", "Guess", "Mine", "Rules"])
"""The button labels, by row. Each label is also used as the callback data."""
_CONNECTIONS: Final = 300
"""The default pool size of 100 limits throughput on fast cores, and 1,000 was no faster."""


def build_bot() -> Bot:
    api = TelegramAPIServer.from_base(os.environ["CODEMOJEX_TELEGRAM_API"])
    session = AiohttpSession(api=api, limit=_CONNECTIONS, json_loads=_parse_response)
    return Bot(os.environ["TELEGRAM_TOKEN"], session)


class Client:
    """Sends boards and toasts. Editing or deleting a missing board does nothing."""

    def __init__(self, bot: Bot) -> None:
        self._bot = bot
        self._keyboard = InlineKeyboardMarkup(inline_keyboard=list(map(_build_row, _KEYBOARD)))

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
        with suppress(TelegramBadRequest):  # a redelivered press may have been answered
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
