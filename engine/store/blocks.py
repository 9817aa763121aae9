"""Queries for the groups that operators have blocked."""

from typing import Final

import sqlalchemy as sa

from engine.ids import ChatId
from engine.store import privacy, rooms, tables
from engine.store.statements import Connection
from engine.store.tables import bans, chats, daily_members, former_chats, group_results

_SELECT_BLOCKED: Final = (
    sa.select(chats.c.tg_chat_id, former_chats.c.tg_chat_id.label("former_tg_chat_id"))
    .outerjoin(former_chats)
    .where(sa.text("is_blocked"))  # SQLite only uses the partial index for this spelling
)


async def read_all(sql: Connection) -> dict[int, int]:
    """Map the current and former Telegram IDs of all blocked groups to their current IDs."""
    blocked = {}
    for row in await sql.execute(_SELECT_BLOCKED):
        blocked[row.tg_chat_id] = row.tg_chat_id
        if row.former_tg_chat_id is not None:
            blocked[row.former_tg_chat_id] = row.tg_chat_id
    return blocked


async def save(sql: Connection, tg_chat_id: int, *, is_blocked: bool) -> bool:
    """Block or unblock a group by its current ID. Return whether the value changed.

    Blocking also marks the group as unreachable. It stays so after it is unblocked, until it
    contacts the bot.
    """
    change = (
        sa.update(chats)
        .where(chats.c.tg_chat_id == tg_chat_id, chats.c.is_blocked.is_not(is_blocked))
        .values(is_blocked=is_blocked)
        .returning(chats.c.id)
    )
    is_changed = (await sql.execute(change)).first() is not None
    if is_blocked:
        await rooms.save_reachability(sql, tg_chat_id, is_reachable=False)
    return is_changed


async def delete_unused_chat(sql: Connection, chat_id: ChatId) -> bool:
    """Delete a chat and its rooms, unless anybody has played there. Return whether it did."""
    in_rounds = sa.select(tables.rooms.c.chat_id).join(tables.rounds)
    others = (sa.select(each.c.chat_id) for each in (bans, daily_members, group_results))
    for query in (in_rounds, *others):
        in_chat = query.where(query.selected_columns.chat_id == chat_id)
        if (await sql.execute(in_chat.limit(1))).first():
            return False
    await privacy.delete_chat(sql, chat_id)
    return True
