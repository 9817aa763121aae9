"""The plain bot, which handles each update in an asyncio task and has no job queue.

With ``--rate-limit``, it drops the messages of a chat that exceeds a fixed rate.
"""

import sys
import time
from collections.abc import Awaitable, Callable
from typing import Any, Final

import aiosqlite
import uvloop
from aiogram import Dispatcher
from aiogram.filters import Command
from aiogram.types import CallbackQuery, Message, TelegramObject, Update

from benchmarks.plain.client import Client, build_bot
from benchmarks.plain.game import DATABASE, PlainGame
from bot.runtime.lifecycle import tune_interpreter
from bot.telegram.inbound.receiving.rates import TokenBuckets

_MESSAGES_PER_SECOND: Final = 30
"""The rate limit per chat. It lets 300 people each guess every ten seconds."""
_BURST: Final = 100

_buckets = TokenBuckets(per_second=_MESSAGES_PER_SECOND, burst=_BURST)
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


async def _limit_rate(
    handle: Callable[..., Awaitable[Any]], update: TelegramObject, data: dict[str, Any]
) -> None:
    assert isinstance(update, Update)
    now_ms = time.monotonic_ns() // 1_000_000
    if update.message is None or _buckets.try_spend(update.message.chat.id, now_ms):
        await handle(update, data)


async def _main() -> None:
    bot = build_bot()
    async with aiosqlite.connect(DATABASE) as database:
        game = PlainGame(Client(bot), database)
        await game.load()
        await dispatcher.start_polling(bot, game=game)


if __name__ == "__main__":
    if "--rate-limit" in sys.argv:
        dispatcher.update.outer_middleware(_limit_rate)
    tune_interpreter()
    uvloop.run(_main())
