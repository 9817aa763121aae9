"""The queued bot: the game of the plain bot behind taskiq, on a Redis stream.

Updates are acknowledged only after they are enqueued, and jobs only after their handler returns.
The worker shares a process with the poller, as in ``codemojex up``.
"""

import asyncio
import os
from typing import Final

import aiosqlite
import uvloop
from aiogram import Bot
from aiogram.types import CallbackQuery, Message, Update, User
from redis.asyncio import Redis
from taskiq import BrokerMessage
from taskiq.acks import AcknowledgeType
from taskiq.api import run_receiver_task
from taskiq_redis import RedisStreamBroker

from benchmarks.plain.client import Client, build_bot
from benchmarks.plain.game import DATABASE, PlainGame
from bot.runtime.lifecycle import tune_interpreter
from engine.batcher import Batcher

_REDELIVERY_MS: Final = 6_000
"""The same as the lease of a Codemojex score worker."""
_CONCURRENCY: Final = 1_000
"""With 300, the bot recovered more slowly from a database stall, and 5,000 was no faster."""
_POLL_S: Final = 5
_UPDATES_PER_POLL: Final = 100


class _PipelinedBroker(RedisStreamBroker):
    """Enqueues all updates of a poll in one round trip, instead of one each."""

    def __init__(self, url: str) -> None:
        super().__init__(url, idle_timeout=_REDELIVERY_MS, max_connection_pool_size=100)
        self._add = Batcher(self._add_together, _UPDATES_PER_POLL)

    async def kick(self, message: BrokerMessage) -> None:
        await self._add(message)

    async def _add_together(self, messages: list[BrokerMessage]) -> list[bytes]:
        redis = Redis(connection_pool=self.connection_pool)
        async with redis.pipeline(transaction=False) as pipeline:
            for message in messages:
                pipeline.xadd(self.queue_name, {b"data": message.message})
            return await pipeline.execute()


broker = _PipelinedBroker(os.environ["REDIS_URL"])


@broker.task
async def start_round(tg_chat_id: int) -> None:
    await broker.state.game.start_round(tg_chat_id)


@broker.task
async def handle_text(tg_chat_id: int, message_id: int, name: str, text: str) -> None:
    await broker.state.game.handle_text(tg_chat_id, message_id, name, text)


@broker.task
async def handle_press(
    tg_chat_id: int, query_id: str, tg_user_id: int, name: str, label: str
) -> None:
    await broker.state.game.handle_press(tg_chat_id, query_id, tg_user_id, name, label)


async def _enqueue(update: Update) -> None:
    match update.message or update.callback_query:
        case Message(chat=chat, text=str(text)) if text.startswith("/newgame"):
            await start_round.kiq(chat.id)
        case Message(chat=chat, text=str(text), from_user=User() as user) as message:
            await handle_text.kiq(chat.id, message.message_id, user.first_name, text)
        case CallbackQuery(message=Message(chat=chat), data=str(label), from_user=user) as query:
            await handle_press.kiq(chat.id, query.id, user.id, user.first_name, label)


async def _poll(bot: Bot) -> None:
    """Poll without aiogram's dispatcher, which acknowledges updates that are only in memory."""
    offset = None
    while True:
        updates = await bot.get_updates(offset, timeout=_POLL_S)
        await asyncio.gather(*map(_enqueue, updates))
        if updates:
            offset = updates[-1].update_id + 1


async def _main() -> None:
    bot = build_bot()
    async with aiosqlite.connect(DATABASE) as database:
        broker.state.game = PlainGame(Client(bot), database)
        await broker.state.game.load()
        await broker.startup()
        working = run_receiver_task(
            broker,
            validate_params=False,
            max_async_tasks=_CONCURRENCY,
            max_prefetch=100,
            ack_time=AcknowledgeType.WHEN_EXECUTED,
        )
        await asyncio.gather(working, _poll(bot))


if __name__ == "__main__":
    tune_interpreter()
    uvloop.run(_main())
