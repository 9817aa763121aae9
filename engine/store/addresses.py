"""Lists the places in a chat where the bot may post on its own accord."""

from typing import Final

import sqlalchemy as sa

from engine.game.model import ChatLocation
from engine.ids import ChatId
from engine.store.rounds import NEWEST_ROUND_ID
from engine.store.statements import Connection
from engine.store.tables import chats, rooms

_GENERAL: Final = 0
_MAX_PLAYING_TOPICS: Final = 3
"""Each closed topic that is tried costs a Bot API call."""

_SELECT_CHAT: Final = sa.select(chats).where(
    chats.c.id == sa.bindparam("chat_id"), ~chats.c.is_blocked, ~chats.c.is_removed
)
_SELECT_PLAYING_TOPICS: Final = (
    sa.select(rooms.c.thread_id)
    .where(rooms.c.chat_id == sa.bindparam("chat_id"), NEWEST_ROUND_ID.is_not(None))
    .order_by(NEWEST_ROUND_ID.desc())
    .limit(_MAX_PLAYING_TOPICS)
)


async def list_locations(
    sql: Connection, chat_id: ChatId, thread_id: int | None
) -> list[ChatLocation]:
    """List the *Game topic*, ``thread_id``, the topics of the latest rounds and General.

    The list is empty if the chat is unknown or blocked, or has removed the bot.
    """
    chat = (await sql.execute(_SELECT_CHAT, {"chat_id": chat_id})).first()
    if chat is None:
        return []
    thread_ids: list[int | None] = [_GENERAL]
    if chat.has_topics:
        playing = await sql.execute(_SELECT_PLAYING_TOPICS, {"chat_id": chat_id})
        thread_ids = [chat.only_thread_id, thread_id, *playing.scalars(), _GENERAL]
    return [
        ChatLocation(chat.tg_chat_id, each, chat.title, chat.is_private, chat.has_topics)
        for each in thread_ids
        if each is not None
    ]
