"""Blocks groups, as the operator's last resort against a flood.

A block is saved in the database, where ``Blocklist`` in each bot process finds it within seconds.
"""

from engine.game.model import ChatLocation, Room
from engine.game.operations import Action, ActionType, Operator
from engine.service.core.context import Services
from engine.service.core.work import unit_of_work
from engine.service.operators import actions
from engine.store import blocks, rooms


async def find_room_of_chat(services: Services, tg_chat_id: int) -> Room | None:
    """Return the oldest room for a current or former chat ID, or None if the chat has none."""
    async with services.database.reading() as sql:
        room_ids = await rooms.find_ids_of_chat(sql, tg_chat_id)
        return await rooms.get(sql, room_ids[0]) if room_ids else None


async def set_block(
    services: Services, operator: Operator, location: ChatLocation, *, is_blocked: bool
) -> bool:
    """Block or unblock all topics of a group. Return False if that changes nothing.

    The action is recorded for the room at ``location``. It is created if necessary, because a group
    can flood the bot without ever having played.
    """
    async with unit_of_work(services) as work:
        await rooms.lock_rooms_of_chat(work.sql, location.tg_chat_id)
        room = await rooms.lock_at(work.sql, location, services.ids.mint)
        if not await blocks.save(work.sql, room.tg_chat_id, is_blocked=is_blocked):
            return False
        action = Action(
            ActionType.BLOCK if is_blocked else ActionType.UNBLOCK,
            room.id,
            before={"blocked": not is_blocked},
            after={"blocked": is_blocked},
        )
        await actions.record(work, operator, action)
        work.sync_after_commit(await rooms.list_ids(work.sql, room.chat_id))
    return True


async def read_blocked_groups(services: Services) -> dict[int, int]:
    """Map the current and former Telegram IDs of all blocked groups to their current IDs."""
    async with services.database.reading() as sql:
        return await blocks.read_all(sql)
