"""Give each game night a row, and keep each reminder in the time zone that it has now."""

import time
from typing import Any

import sqlalchemy as sa
from alembic import op

revision = "0022"
down_revision = "0021"

_ID = sa.String(14).with_variant(sa.String(14, collation="C"), "postgresql")
_ABANDONED_MS = 12 * 3_600_000
"""A night that has been paused for this long is over. Nobody waits for its winner."""
_SELECT_NIGHTS = """
SELECT rounds.night_id AS id, chat_id, rounds.room_id, min(opened_ms) AS starts_ms,
    max(coalesce(ended_ms, opened_ms)) AS ends_ms
FROM rounds JOIN rooms ON rooms.id = rounds.room_id
WHERE rounds.night_id IS NOT NULL
GROUP BY rounds.night_id, chat_id, rounds.room_id
ORDER BY ends_ms DESC
"""
_SELECT_OPEN_ROUNDS = "SELECT * FROM rounds WHERE ended_ms IS NULL AND night_id IS NOT NULL"
_PIN_REMINDERS = """
UPDATE players SET reported_zone = (
    SELECT time_zone FROM chats JOIN daily_members ON chat_id = chats.id
    WHERE player_id = players.id AND is_zone_chosen ORDER BY opened_ms DESC LIMIT 1
)
WHERE chosen_zone IS NULL AND reported_zone IS NULL
    AND tg_user_id IN (SELECT tg_chat_id FROM chats WHERE is_private AND digest_hour IS NOT NULL)
"""
_COPY_FIRST_BOARDS = """
INSERT INTO outbox_messages (id, chat_id, thread_id, body, created_ms)
SELECT 'NOT' || substr(rooms.id, 4), rooms.chat_id, rooms.thread_id, :board, max(created_ms) + 1
FROM outbox_messages JOIN rooms USING (chat_id, thread_id)
WHERE body LIKE :old_board GROUP BY rooms.id
"""
_REPLACE_FIRST_BOARDS = "UPDATE outbox_messages SET body = :call WHERE body LIKE :old_board"


def upgrade() -> None:
    nights = _create_table()
    op.add_column(
        "rounds", sa.Column("played_ms", sa.BigInteger, nullable=False, server_default="0")
    )
    op.execute(
        "UPDATE rounds SET played_ms = "
        "CASE WHEN is_game_night THEN night_ms ELSE minutes * 60000 END - remaining_ms "
        "WHERE ended_ms IS NULL AND deadline_ms IS NULL"
    )
    op.bulk_insert(nights, _list_nights(op.get_bind()))
    op.drop_table("breaks")
    op.drop_column("rounds", "night_ms")
    op.drop_column("rounds", "is_game_night")
    op.execute(_PIN_REMINDERS)
    _split_calls_from_boards()
    # Quotes within a JSON string are escaped, so these patterns match only keys.
    op.execute(
        sa.text(
            "UPDATE outbox_messages SET body = replace(replace(body, :a, :new_a), :b, :new_b)"
        ).bindparams(a='"evening":', new_a='"tonight":', b='"night":', new_b='"next_night":')
    )


def _split_calls_from_boards() -> None:
    """Turn each unsent first board, which contained its night's call, into a call and a board."""
    old_board = '%"opens_game_night":true%'
    board = '{"kind": "board_update", "opens_game_night": true}'  # its space differs from the above
    call = '{"kind": "night_call", "is_playing": false}'
    op.execute(sa.text(_COPY_FIRST_BOARDS).bindparams(old_board=old_board, board=board))
    op.execute(sa.text(_REPLACE_FIRST_BOARDS).bindparams(old_board=old_board, call=call))


def _create_table() -> sa.Table:
    nights = op.create_table(
        "nights",
        sa.Column("id", _ID, nullable=False),
        sa.Column("chat_id", _ID, nullable=False),
        sa.Column("room_id", _ID, nullable=False),
        sa.Column("starts_ms", sa.BigInteger, nullable=False),
        sa.Column("ends_ms", sa.BigInteger, nullable=False),
        sa.Column("due_ms", sa.BigInteger),
        sa.Column("is_scheduled", sa.Boolean, nullable=False),
        sa.Column("is_announced", sa.Boolean, nullable=False),
        sa.PrimaryKeyConstraint("id", name="pk_nights"),
        sa.ForeignKeyConstraint(
            ["chat_id"], ["chats.id"], name="fk_nights_chat_id", ondelete="CASCADE"
        ),
        sa.ForeignKeyConstraint(
            ["room_id"], ["rooms.id"], name="fk_nights_room_id", ondelete="CASCADE"
        ),
    )
    op.create_index("ix_nights_chat_id", "nights", ["chat_id"])
    op.create_index("ix_nights_room_id", "nights", ["room_id"])
    is_running = sa.text("due_ms IS NOT NULL")
    where: dict[str, Any] = {"postgresql_where": is_running, "sqlite_where": is_running}
    op.create_index("ix_nights_due_ms", "nights", ["due_ms"], **where)
    op.create_index("uq_nights_running_chat", "nights", ["chat_id"], unique=True, **where)
    return nights


def _list_nights(sql: sa.Connection) -> list[dict[str, Any]]:
    """Return the newest running night and the newest past night of each chat."""
    running = _find_running(sql, time.time_ns() // 1_000_000)
    kept: dict[tuple[str, bool], dict[str, Any]] = {}
    for row in sql.execute(sa.text(_SELECT_NIGHTS)).mappings():
        night = {**row, "due_ms": None, "is_scheduled": True, "is_announced": True}
        night |= running.get(row["id"], {})
        kept.setdefault((row["chat_id"], row["id"] in running), night)
    return list(kept.values())


def _find_running(sql: sa.Connection, now_ms: int) -> dict[str, dict[str, int]]:
    """Return the times of each running night. A paused one keeps the time that it has left."""
    running = {}
    for break_ in sql.execute(sa.text("SELECT * FROM breaks")):
        paused_for_ms = max(0, now_ms - (break_.paused_ms or now_ms))
        if paused_for_ms > _ABANDONED_MS:
            continue
        ends_ms = break_.night_ends_ms + paused_for_ms
        running[break_.night_id] = {"ends_ms": ends_ms, "due_ms": min(break_.due_ms, ends_ms)}
    for round_ in sql.execute(sa.text(_SELECT_OPEN_ROUNDS)):
        if round_.deadline_ms is None:
            paused_ms = round_.opened_ms + round_.total_paused_ms + round_.played_ms
            if now_ms - paused_ms > _ABANDONED_MS:
                continue
            ends_ms = now_ms + round_.night_ms - round_.played_ms
        elif round_.is_game_night:  # /endgame has moved the deadline, and ends the night too
            ends_ms = round_.deadline_ms
        else:
            ends_ms = round_.opened_ms + round_.total_paused_ms + round_.night_ms
        if round_.is_game_night or ends_ms > now_ms:  # an ordinary round may outlast its night
            running[round_.night_id] = {"ends_ms": ends_ms, "due_ms": ends_ms}
    return running
