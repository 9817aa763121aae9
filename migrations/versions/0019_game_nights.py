"""Add game nights and the player who stopped a round. Schedule digests for the weekly winners."""

import sqlalchemy as sa
from alembic import op

revision = "0019"
down_revision = "0018"

_ID = sa.String(14).with_variant(sa.String(14, collation="C"), "postgresql")


def upgrade() -> None:
    op.create_table(
        "game_nights",
        sa.Column("chat_id", _ID, nullable=False),
        sa.Column("thread_id", sa.BigInteger, nullable=False),
        sa.Column("weekday", sa.Integer, nullable=False),
        sa.Column("hour", sa.Integer, nullable=False),
        sa.Column("due_ms", sa.BigInteger, nullable=False),
        sa.Column("idle_count", sa.Integer, nullable=False),
        sa.PrimaryKeyConstraint("chat_id", name="pk_game_nights"),
        sa.ForeignKeyConstraint(
            ["chat_id"], ["chats.id"], name="fk_game_nights_chat_id", ondelete="CASCADE"
        ),
    )
    op.create_index("ix_game_nights_due_ms", "game_nights", ["due_ms"])
    op.add_column(
        "rounds", sa.Column("is_game_night", sa.Boolean, nullable=False, server_default=sa.false())
    )
    op.add_column("rounds", sa.Column("stopper_id", _ID))
    # A due digest schedules the next one, or stops if the group has nothing to report.
    op.execute(
        "UPDATE chats SET digest_ms = 0 WHERE digest_ms IS NULL AND digest_hour IS NOT NULL "
        "AND NOT is_private AND NOT is_unreachable AND id IN ("
        "SELECT chat_id FROM leaderboards WHERE stars > 0 UNION "
        "SELECT chat_id FROM rooms JOIN rounds ON room_id = rooms.id WHERE ended_ms IS NULL)"
    )
