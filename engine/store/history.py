"""Queries for the audit trail of operator actions."""

import json
from typing import Any

import sqlalchemy as sa

from engine.game.operations import Action, ActionType, HistoryEntry, Operator, name_chat
from engine.ids import ActionId, PlayerId
from engine.store.statements import Connection, insert_new
from engine.store.tables import chats, former_chats, history, rooms


async def save_action(
    sql: Connection, action_id: ActionId, at_ms: int, operator: Operator, action: Action
) -> None:
    """Add an operator action to the audit trail, unless ``action_id`` already exists.

    ``action.before`` and ``action.after`` must be JSON-serializable.
    """
    row = {
        "id": action_id,
        "at_ms": at_ms,
        "operator": operator.name,
        "tool": operator.tool,
        "action_type": action.verb.value,
        "target": action.target,
        "player_id": action.player,
        "before": json.dumps(action.before),
        "after": json.dumps(action.after),
    }
    await insert_new(sql, history, [row])


async def replace_player(sql: Connection, old_id: PlayerId, new_id: PlayerId) -> None:
    """Change the player that actions refer to."""
    change = sa.update(history).where(history.c.player_id == old_id)
    await sql.execute(change.values(player_id=new_id))


async def replace_target(sql: Connection, old_target: str, new_target: str) -> None:
    """Change what actions refer to."""
    await sql.execute(
        sa.update(history).where(history.c.target == old_target).values(target=new_target)
    )


async def list_actions(
    sql: Connection, limit: int, target: str | None = None, older_than: str | None = None
) -> list[HistoryEntry]:
    """List actions, newest first. Pass an action ID as ``older_than`` to paginate.

    The actions on a room include the blocks of its group, whichever topic they were recorded for,
    and the actions on that group from before it had a room.
    """
    query = (
        sa.select(history, chats.c.title, rooms.c.thread_id)
        .select_from(history)
        .outerjoin(rooms, rooms.c.id == history.c.target)
        .outerjoin(chats, chats.c.id == rooms.c.chat_id)
        .order_by(history.c.id.desc())
        .limit(limit)
    )
    if target is not None:
        is_block = history.c.action_type.in_([ActionType.BLOCK.value, ActionType.UNBLOCK.value])
        is_in_chat = history.c.target.in_(_select_rooms_of_chat(target))
        targets = [target, *map(name_chat, await _list_tg_chat_ids(sql, target))]
        query = query.where(history.c.target.in_(targets) | (is_block & is_in_chat))
    if older_than is not None:
        query = query.where(history.c.id < older_than)
    return [_build_entry(row) for row in await sql.execute(query)]


async def _list_tg_chat_ids(sql: Connection, room_id: str) -> list[int]:
    """List the current and former Telegram IDs of the chat that a room belongs to."""
    chat_id = sa.select(rooms.c.chat_id).where(rooms.c.id == room_id).scalar_subquery()
    current = sa.select(chats.c.tg_chat_id).where(chats.c.id == chat_id)
    former = sa.select(former_chats.c.tg_chat_id).where(former_chats.c.chat_id == chat_id)
    return list((await sql.execute(sa.union_all(current, former))).scalars())


def _select_rooms_of_chat(room_id: str) -> sa.Select[Any]:
    own, other = rooms.alias(), rooms.alias()
    return (
        sa.select(other.c.id).join(own, own.c.chat_id == other.c.chat_id).where(own.c.id == room_id)
    )


async def has_action_since(sql: Connection, targets: list[str], since_ms: int) -> bool:
    """Whether an operator acted on any of the targets at or after ``since_ms``."""
    query = sa.select(history.c.id).where(
        history.c.target.in_(targets), history.c.at_ms >= since_ms
    )
    found = await sql.execute(query.limit(1))
    return found.first() is not None


def _build_entry(row: sa.Row[Any]) -> HistoryEntry:
    before = json.loads(row.before)
    after = json.loads(row.after)
    action = Action(row.target, before, after, ActionType(row.action_type), row.player_id)
    operator = Operator(row.operator, row.tool)
    return HistoryEntry(row.id, row.at_ms, operator, action, row.title, row.thread_id)
