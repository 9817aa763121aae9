"""Keep running totals of rooms and players, and cap each chat's outbox.

Revision: 20261225_totals, after 20261225_deletion.
"""

from collections import Counter
from datetime import date, datetime
from typing import Any
from zoneinfo import ZoneInfo

import sqlalchemy as sa
from alembic import op

revision = "20261225_totals"
down_revision = "20261225_deletion"

_ID = sa.String(14).with_variant(sa.String(14, collation="C"), "postgresql")
# A daily counts once it is solved or has all 8 guesses. Until then it can be reopened.
_FILL_PLAYER_RECORDS = """
INSERT INTO player_records (room, player, played, won, in_a_row)
SELECT room, player, count(*), count(*) FILTER (WHERE winner = player),
    count(*) FILTER (WHERE number > last_lost)
FROM (
    SELECT room, player, winner, number,
        max(CASE WHEN winner = player THEN 0 ELSE number END)
            OVER (PARTITION BY room, player) AS last_lost
    FROM rounds JOIN standings ON standings.round = rounds.id
    WHERE over_ms IS NOT NULL AND (day IS NULL OR winner IS NOT NULL OR rounds.guess_count = 8)
) AS played
GROUP BY room, player
"""
_FILL_ROOM_RECORDS = """
INSERT INTO room_records (room, size, played, shortest_ms, fewest_guesses)
SELECT room, size, count(*), min(over_ms - opened_ms) FILTER (WHERE winner IS NOT NULL),
    min(guess_count) FILTER (WHERE winner IS NOT NULL)
FROM rounds WHERE over_ms IS NOT NULL AND day IS NULL
GROUP BY room, size
"""
_SELECT_ROUNDS = """
SELECT room, opened_ms, over_ms, winner, time_zone
FROM rounds JOIN rooms ON rooms.id = rounds.room JOIN chats ON chats.id = rooms.chat
"""


def upgrade() -> None:
    _add_records()
    _add_leaderboards()
    _add_streaks()
    op.drop_index("ix_rounds_shared_wins", "rounds")
    column = sa.Column("is_capped", sa.Boolean, nullable=False, server_default=sa.false())
    op.add_column("outbox", column)
    where = sa.text("is_capped")
    op.create_index(
        "ix_outbox_capped", "outbox", ["chat"], postgresql_where=where, sqlite_where=where
    )


def _owner(name: str) -> sa.Column[Any]:
    return sa.Column(name, _ID, sa.ForeignKey(f"{name}s.id", ondelete="CASCADE"), primary_key=True)


def _add_records() -> None:
    op.create_table(
        "player_records",
        _owner("player"),
        _owner("room"),
        sa.Column("played", sa.Integer, nullable=False),
        sa.Column("won", sa.Integer, nullable=False),
        sa.Column("in_a_row", sa.Integer, nullable=False),
    )
    op.create_index("ix_player_records_room", "player_records", ["room"])
    op.execute(_FILL_PLAYER_RECORDS)
    op.create_table(
        "room_records",
        _owner("room"),
        sa.Column("size", sa.String(16), primary_key=True),
        sa.Column("played", sa.Integer, nullable=False),
        sa.Column("shortest_ms", sa.BigInteger),
        sa.Column("fewest_guesses", sa.Integer),
    )
    op.execute(_FILL_ROOM_RECORDS)


def _add_leaderboards() -> None:
    table = op.create_table(
        "leaderboards",
        _owner("player"),
        _owner("room"),
        sa.Column("week", sa.Integer, primary_key=True),
        sa.Column("wins", sa.Integer, nullable=False),
    )
    op.create_index(
        "ix_leaderboards_best", "leaderboards", ["room", "week", sa.text("wins DESC"), "player"]
    )
    wins: Counter[tuple[str, str, int]] = Counter()
    shared_wins = sa.text(_SELECT_ROUNDS + "WHERE winner IS NOT NULL AND player_count > 1")
    for row in op.get_bind().execute(shared_wins):
        week = (_local_day_of(row.over_ms, row.time_zone) + 3) // 7
        wins[row.winner, row.room, week] += 1
        wins[row.winner, row.room, 0] += 1
    rows = [
        {"player": player, "room": room, "week": week, "wins": count}
        for (player, room, week), count in wins.items()
    ]
    op.bulk_insert(table, rows)


def _add_streaks() -> None:
    op.add_column("rooms", sa.Column("streak_days", sa.Integer, nullable=False, server_default="0"))
    op.add_column(
        "rooms", sa.Column("last_opened_ms", sa.BigInteger, nullable=False, server_default="0")
    )
    streaks: dict[str, dict[str, Any]] = {}
    for row in op.get_bind().execute(sa.text(_SELECT_ROUNDS + "ORDER BY opened_ms")):
        streak = streaks.setdefault(row.room, {"room": row.room, "days": 0, "last_ms": 0})
        day = _local_day_of(row.opened_ms, row.time_zone)
        gap_days = day - _local_day_of(streak["last_ms"], row.time_zone)
        streak["days"] = streak["days"] + gap_days if gap_days <= 1 else 1
        streak["last_ms"] = row.opened_ms
    if streaks:
        save = "UPDATE rooms SET streak_days = :days, last_opened_ms = :last_ms WHERE id = :room"
        op.get_bind().execute(sa.text(save), list(streaks.values()))


def _local_day_of(at_ms: int, time_zone: str) -> int:
    local = datetime.fromtimestamp(at_ms / 1_000, ZoneInfo(time_zone))
    return (local.date() - date(1970, 1, 1)).days
