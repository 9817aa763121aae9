"""The plain bot, which handles each update in an asyncio task and has no job queue."""

import aiosqlite
import uvloop
from aiogram import Dispatcher
from aiogram.filters import Command
from aiogram.types import CallbackQuery, Message

from benchmarks.plain.client import Client, build_bot
from benchmarks.plain.game import DATABASE, PlainGame
from bot.runtime.lifecycle import tune_interpreter

dispatcher = Dispatcher(disable_fsm=True)  # the FSM middleware would run for every update


@dispatcher.message(Command("newgame"))
async def _start_round(message: Message, game: PlainGame) -> None:
    await game.start_round(message.chat.id)


# No filter: aiogram would run ``F.text`` in a thread, for each update.
@dispatcher.message()
async def _handle_text(message: Message, game: PlainGame) -> None:
    if message.from_user and message.text:
        name = message.from_user.first_name
        await game.handle_text(message.chat.id, message.message_id, name, message.text)


@dispatcher.callback_query()
async def _handle_press(query: CallbackQuery, game: PlainGame) -> None:
    if query.message and query.data:
        user = query.from_user
        await game.handle_press(
            query.message.chat.id, query.id, user.id, user.first_name, query.data
        )


async def _main() -> None:
    bot = build_bot()
    async with aiosqlite.connect(DATABASE) as database:
        game = PlainGame(Client(bot), database)
        await game.load()
        await dispatcher.start_polling(bot, game=game)


if __name__ == "__main__":
    tune_interpreter()
    uvloop.run(_main())
