"""Let game nights span several rounds, and add reminders. Forget who stopped finished rounds."""

import sqlalchemy as sa
from alembic import op

revision = "0020"
down_revision = "0019"

_ID = sa.String(14).with_variant(sa.String(14, collation="C"), "postgresql")


def _index_where_set(name: str, table: str, *columns: str) -> None:
    is_set = sa.text(f"{columns[-1]} IS NOT NULL")
    op.create_index(name, table, columns, postgresql_where=is_set, sqlite_where=is_set)


def upgrade() -> None:
    op.add_column("rounds", sa.Column("night_id", _ID))
    op.add_column(
        "rounds", sa.Column("night_ms", sa.BigInteger, nullable=False, server_default="0")
    )
    op.execute("UPDATE rounds SET night_id = id, night_ms = minutes * 60000 WHERE is_game_night")
    _index_where_set("ix_rounds_night", "rounds", "room_id", "night_id")
    op.create_table(
        "breaks",
        sa.Column("room_id", _ID, nullable=False),
        sa.Column("night_id", _ID, nullable=False),
        sa.Column("due_ms", sa.BigInteger, nullable=False),
        sa.Column("night_ends_ms", sa.BigInteger, nullable=False),
        sa.Column("paused_ms", sa.BigInteger),
        sa.PrimaryKeyConstraint("room_id", name="pk_breaks"),
        sa.ForeignKeyConstraint(
            ["room_id"], ["rooms.id"], name="fk_breaks_room_id", ondelete="CASCADE"
        ),
    )
    op.add_column(
        "chats", sa.Column("is_removed", sa.Boolean, nullable=False, server_default=sa.false())
    )
    op.add_column(
        "chats", sa.Column("ignored_reminders", sa.Integer, nullable=False, server_default="0")
    )
    op.execute("UPDATE chats SET digest_hour = NULL, digest_ms = NULL WHERE is_private")
    op.add_column(
        "daily_members", sa.Column("doubted_ms", sa.BigInteger, nullable=False, server_default="0")
    )
    op.execute(
        "UPDATE rounds SET stopper_id = NULL WHERE stopper_id IS NOT NULL AND "
        "(ended_ms IS NOT NULL OR stopper_id NOT IN (SELECT id FROM players WHERE tg_user_id > 0))"
    )
    _index_where_set("ix_rounds_stopper_id", "rounds", "stopper_id")
    for table in ("chats", "rooms"):
        _index_where_set(f"ix_{table}_paused_by_id", table, "paused_by_id")
