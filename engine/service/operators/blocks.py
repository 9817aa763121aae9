"""Blocks groups, as the operator's last resort against a flood.

A block is saved in the database, where ``Blocklist`` in each bot process finds it within seconds.
"""

import re
from typing import Final

from engine.game.model import ChatLocation
from engine.game.operations import Action, ActionType, Operator, name_chat
from engine.service.core.context import Services
from engine.service.core.work import unit_of_work
from engine.service.operators import actions
from engine.store import blocks, history, rooms

UNKNOWN_TITLE: Final = "unknown group"
"""With its chat ID, the title of a group that the bot knows only because it was blocked."""
_PLACEHOLDER: Final = re.compile(rf"{UNKNOWN_TITLE}( -[0-9]+)?")


async def set_block(
    services: Services, operator: Operator, location: ChatLocation, *, is_blocked: bool
) -> bool:
    """Block or unblock all topics of a group. Return False if that changes nothing.

    The action is recorded for the room at ``location``. It is created if necessary, because a group
    can flood the bot without ever having played. Unblocking deletes such a room again.
    """
    if location.title == UNKNOWN_TITLE:
        location = location._replace(title=f"{UNKNOWN_TITLE} {location.tg_chat_id}")
    async with unit_of_work(services) as work:
        await rooms.lock_rooms_of_chat(work.sql, location.tg_chat_id)
        room = await rooms.lock_at(work.sql, location, services.ids.mint)
        if not await blocks.save(work.sql, room.tg_chat_id, is_blocked=is_blocked):
            return False
        verb = ActionType.BLOCK if is_blocked else ActionType.UNBLOCK
        action = Action(room.id, {"blocked": not is_blocked}, {"blocked": is_blocked}, verb)
        await actions.record(work, operator, action)
        is_placeholder = _PLACEHOLDER.fullmatch(room.title) and not is_blocked
        is_deleted = is_placeholder and await blocks.delete_unused_chat(work.sql, room.chat_id)
        if is_deleted:
            await history.replace_target(work.sql, room.id, name_chat(room.tg_chat_id))
        work.sync_after_commit(await rooms.list_ids(work.sql, room.chat_id))
    if is_deleted:
        await services.guesses.of(room.id).delete_group(room.id)
    return True


async def read_blocked_groups(services: Services) -> dict[int, int]:
    """Map the current and former Telegram IDs of all blocked groups to their current IDs."""
    async with services.database.reading() as sql:
        return await blocks.read_all(sql)
