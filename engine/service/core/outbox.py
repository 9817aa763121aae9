"""Operations on the whole outbox. To send a single message, use ``UnitOfWork.send``."""

from engine.game.messages import BoardUpdate
from engine.service.core.context import Services
from engine.service.core.work import unit_of_work
from engine.store import outbox, rounds


async def renew_boards(services: Services) -> int:
    """Replace all unsent messages with a new board for each running round.

    Used after a restore, because a backup may contain messages that have since been delivered.
    Return the number of boards.
    """
    async with unit_of_work(services) as work:
        await outbox.delete_all_messages(work.sql)
        rooms = await rounds.find_playing_rooms(work.sql, work.now_ms)
        for room in rooms:
            work.send(room, BoardUpdate(is_new=True))
    return len(rooms)


async def read_oldest_message_ms(services: Services) -> int | None:
    """Return when the oldest unsent message was written, or None if the outbox is empty."""
    async with services.database.reading() as sql:
        return await outbox.oldest_message_ms(sql)
