"""Records deliveries: saves a room's new board message, and deletes what was sent from the outbox.

Concurrent deliveries are recorded together. On PostgreSQL, the batch skips locked rows, so that one
locked room delays no other. A receipt that was skipped then waits for its rows alone.
"""

from collections.abc import Sequence
from typing import Any, Final, NamedTuple

import sqlalchemy as sa
from pydantic_core import to_json

from engine.game.messages import OutgoingMessage
from engine.game.model import BoardMessage, Room
from engine.store.database import Database
from engine.store.outbox import delete_messages
from engine.store.statements import Connection, is_among
from engine.store.tables import ID, outbox_messages, rooms, rounds


class Receipt(NamedTuple):
    """The messages delivered by a Telegram API call, and the resulting board message."""

    room: Room
    board: BoardMessage | None
    messages: Sequence[OutgoingMessage]
    recorded_ms: int

    @property
    def swaps_board(self) -> bool:
        """Whether the Bot API call has posted or removed the room's board."""
        return self.board != self.room.board


async def record(database: Database, receipt: Receipt) -> bool:
    """Replace ``receipt.room.board`` using compare-and-set, and delete the messages. Idempotent.

    Return False, and keep the messages, if the board was changed concurrently, or if the new board
    is for a round that has ended.
    """
    if not database.is_postgresql:
        return await database.write_batched(_record_in_turn, receipt)
    if await database.write_batched(_record_unlocked, receipt):
        return True
    async with database.autocommit() as sql:
        (is_recorded,) = await _record_in_turn(sql, [receipt])
    return is_recorded


_SWAP_FIELDS: Final = {
    "room_id": ID,
    "old_message_id": sa.BigInteger(),
    "new_message_id": sa.BigInteger(),
    "new_round_id": ID,
    "sent_ms": sa.BigInteger(),
}


def _describe_swap(receipt: Receipt) -> dict[str, object]:
    room, board, _, recorded_ms = receipt
    return {
        "room_id": room.id,
        "old_message_id": room.board_message_id,
        "new_message_id": board.id if board else None,
        "new_round_id": board.round_id if board else None,
        "sent_ms": recorded_ms,
    }


def _build_swap(swap: Any) -> sa.Update:
    """Build the compare-and-set. ``swap`` maps ``_SWAP_FIELDS`` to parameters or to columns."""
    has_old_board = rooms.c.board_message_id.is_not_distinct_from(swap["old_message_id"])
    has_new_board = rooms.c.board_message_id.is_not_distinct_from(swap["new_message_id"])
    ended_ms = sa.select(rounds.c.ended_ms).where(rounds.c.id == swap["new_round_id"])
    is_round_open = ended_ms.correlate_except(rounds).scalar_subquery().is_(None)
    return (
        sa.update(rooms)
        .where(rooms.c.id == swap["room_id"], (has_old_board & is_round_open) | has_new_board)
        .values(
            board_message_id=swap["new_message_id"],
            board_round_id=swap["new_round_id"],
            board_sent_ms=swap["sent_ms"],
        )
    )


_SWAP_ONE: Final = _build_swap({name: sa.bindparam(name) for name in _SWAP_FIELDS}).returning(
    rooms.c.id
)


async def _record_in_turn(sql: Connection, receipts: list[Receipt]) -> list[bool]:
    results = []
    message_ids = []
    for receipt in receipts:
        is_recorded = True
        if receipt.swaps_board:
            swapped = await sql.execute(_SWAP_ONE, _describe_swap(receipt))
            is_recorded = swapped.first() is not None
        if is_recorded:
            message_ids += [message.id for message in receipt.messages]
        results.append(is_recorded)
    await delete_messages(sql, message_ids)
    return results


def _is_unlocked(
    table: sa.Table, ids: sa.Select[Any], *, key_share: bool
) -> sa.ColumnElement[bool]:
    """Lock the rows with these IDs that nobody else has locked, and match them."""
    own = table.alias()
    free = sa.select(own.c.id).where(is_among(own.c.id, ids.correlate(None)))
    return is_among(table.c.id, free.with_for_update(skip_locked=True, key_share=key_share))


def _build_record_unlocked() -> sa.Select[Any]:
    """Build one statement that returns the numbers of the swaps and the deleted message IDs.

    This is for PostgreSQL only, because SQLite allows no UPDATE or DELETE in a WITH clause.
    """
    fields: dict[str, Any] = _SWAP_FIELDS | {
        "number": sa.Integer(),
        "swaps_board": sa.Boolean(),
        "message_ids": sa.ARRAY(sa.Text()),
    }
    rows = sa.func.json_to_recordset(sa.bindparam("receipts")).table_valued(
        *(sa.column(name, type_) for name, type_ in fields.items())
    )
    receipts = sa.select(rows.render_derived(with_types=True)).cte("receipts")

    room_ids = sa.select(receipts.c.room_id).where(receipts.c.swaps_board)
    swap = _build_swap(receipts.c).where(
        receipts.c.swaps_board, _is_unlocked(rooms, room_ids, key_share=True)
    )
    swapped = sa.select(swap.returning(receipts.c.number).cte("swapped"))

    message_ids = sa.select(sa.func.unnest(receipts.c.message_ids)).where(
        ~receipts.c.swaps_board | is_among(receipts.c.number, swapped)
    )
    deletion = sa.delete(outbox_messages).where(
        _is_unlocked(outbox_messages, message_ids, key_share=False)
    )
    deleted = sa.select(deletion.returning(outbox_messages.c.id).cte("deleted"))
    return sa.select(*(sa.func.array(each.scalar_subquery()) for each in (swapped, deleted)))


_RECORD_UNLOCKED: Final = _build_record_unlocked()


async def _record_unlocked(sql: Connection, receipts: list[Receipt]) -> list[bool]:
    """Record receipts without waiting for locks. Return whether each was recorded completely."""
    rows = []
    for number, receipt in enumerate(receipts):
        row = _describe_swap(receipt)
        row["number"] = number
        row["swaps_board"] = receipt.swaps_board
        row["message_ids"] = [message.id for message in receipt.messages]
        rows.append(row)
    found = await sql.execute(_RECORD_UNLOCKED, {"receipts": to_json(rows).decode()})
    swapped_numbers, deleted_ids = map(set, found.one())
    return [
        (number in swapped_numbers or not receipt.swaps_board)
        and all(message.id in deleted_ids for message in receipt.messages)
        for number, receipt in enumerate(receipts)
    ]
