"""Records in the database what the delivery worker has sent.

Delivery jobs normally have no payload, because the message content is in the database. If a worker
sends a message but can't record that, it saves the receipt in the job payload (a "handover") for
the next worker to record.
"""

from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from typing import Final

from pydantic import ConfigDict, TypeAdapter

from engine.game.messages import Messages
from engine.game.model import BoardMessage, Room
from engine.ids import MessageId, RoomId
from engine.lanes import Job
from engine.retries import call_with_retries, summarize_error, warn_once_a_minute
from engine.service.core import directory, errors
from engine.service.core.context import Services
from engine.service.workers.messenger import Messenger
from engine.store import deliveries, outbox

_HANDOVER: Final = TypeAdapter(
    tuple[RoomId, BoardMessage | None, BoardMessage | None],
    # The stored JSON key of ``BoardMessage.round_id`` is "round".
    config=ConfigDict(alias_generator=lambda name: name.removesuffix("_id")),
)
"""Handover payload format: (room ID, board before the API call, board after it)."""
_NOT_RECORDED: Final = "delivery_not_recorded"

_retry = partial(call_with_retries, is_transient=errors.is_server_error, log_event=_NOT_RECORDED)


class Receipts:
    """Saves the current board message, and deletes sent messages from the outbox."""

    def __init__(self, services: Services, messenger: Messenger) -> None:
        self._services = services
        self._messenger = messenger

    async def record(self, messages: Messages, room: Room, board: BoardMessage | None) -> Messages:
        """Record a delivery, and return the messages that were deleted from the outbox.

        If a stalled worker loses its lease, two workers may each send a board. The first one to
        record its board wins. The other deletes its duplicate from the chat and leaves its messages
        in the outbox.

        If the database write fails twice, the receipt is handed over, so that the next worker
        doesn't resend the messages. If Redis is also unavailable, this keeps retrying.
        """
        receipt = deliveries.Receipt(room, board, messages, self._services.clock.now_ms())
        with suppress(Exception):  # the second attempt handles the error
            return await self._save(receipt)
        return await _retry(partial(self._save_or_hand_over, receipt))

    async def record_handovers(self, jobs: Sequence[Job]) -> None:
        """Record the deliveries that another worker saved in the job payloads.

        This must be idempotent, because the original database write may have succeeded.
        """
        for payload in {job.payload for job in jobs if job.payload}:
            message_ids = [MessageId(job.id) for job in jobs if job.payload == payload]
            if receipt := await _read_handover(self._services, payload, message_ids):
                await self._save(receipt)

    async def _save_or_hand_over(self, receipt: deliveries.Receipt) -> Messages:
        try:
            return await self._save(receipt)
        except Exception as error:
            if not errors.is_server_error(error):
                raise
            warn_once_a_minute(_NOT_RECORDED, error=summarize_error(error))
        await _leave_handover(self._services, receipt)
        return []

    async def _save(self, receipt: deliveries.Receipt) -> Messages:
        room, board, messages, _ = receipt
        is_recorded = await deliveries.record(self._services.database, receipt)
        if receipt.swaps_board:
            finish = self._messenger.finish_board_swap
            await _retry(partial(finish, room, board, is_recorded=is_recorded))
        return messages if is_recorded else []


async def _leave_handover(services: Services, receipt: deliveries.Receipt) -> None:
    room = receipt.room
    payload = _HANDOVER.dump_json((room.id, room.board, receipt.board), by_alias=True)
    message_ids = [message.id for message in receipt.messages]
    await services.messages.of(room.chat_id).set_payload(message_ids, payload)


async def _read_handover(
    services: Services, payload: bytes, message_ids: Sequence[MessageId]
) -> deliveries.Receipt | None:
    """Rebuild the receipt that ``_leave_handover`` saved. Return None if the room was deleted."""
    room_id, old_board, board = _HANDOVER.validate_json(payload)
    rooms = await directory.read_rooms(services, [room_id])
    if room_id not in rooms:
        return None
    room = rooms[room_id]._replace(board_message_id=None)
    if old_board is not None:
        room = room._replace(board_message_id=old_board.id, board_round_id=old_board.round_id)
    backlog = await outbox.read_backlog(services.database, message_ids)
    messages = [each.message for each in backlog]
    return deliveries.Receipt(room, board, messages, services.clock.now_ms())
