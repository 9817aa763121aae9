"""Many rooms on a plan, for tests and benchmarks of a restart."""

from collections.abc import Iterable

from engine.ids import CHAT, ROOM, Mint, RoomId
from engine.store.statements import Connection, insert_new
from engine.store.tables import chats, rooms


async def add_rooms_on_plan(
    sql: Connection, mint: Mint, plan: str, chat_refs: Iterable[int]
) -> set[RoomId]:
    """Create chats with their rooms in SQL alone."""
    group = {"is_private": False, "title": "", "is_unreachable": False}
    room = {
        "thread": 0,
        "paused_by_chat": False,
        "paused_by_operator": False,
        "board_sent_ms": 0,
        "plan": plan,
    }
    new_chats = [{**group, "id": mint(CHAT), "chat_ref": chat_ref} for chat_ref in chat_refs]
    new_rooms = [{**room, "id": mint(ROOM), "chat": chat["id"]} for chat in new_chats]
    await insert_new(sql, chats, new_chats)
    return await insert_new(sql, rooms, new_rooms)
