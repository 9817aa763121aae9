"""Add the daily, digests, languages, and the topic where a chat plays.

Revision: 20261221_daily, after 20261221_hints.
"""

import sqlalchemy as sa
from alembic import op

revision = "20261221_daily"
down_revision = "20261221_hints"

ID = sa.String(length=14).with_variant(sa.String(length=14, collation="C"), "postgresql")


def upgrade() -> None:
    op.create_table(
        "dailies",
        sa.Column("day", sa.Integer(), autoincrement=False, nullable=False),
        sa.Column("theme", sa.String(length=16), nullable=False),
        sa.Column("keyboard", sa.Text(), nullable=False),
        sa.Column("secret", sa.Text(), nullable=False),
        sa.Column("nonce", sa.String(length=32), nullable=False),
        sa.Column("commitment", sa.String(length=64), nullable=False),
        sa.PrimaryKeyConstraint("day", name=op.f("pk_dailies")),
    )
    op.create_table(
        "daily_visits",
        sa.Column("chat", ID, nullable=False),
        sa.Column("day", sa.Integer(), nullable=False),
        sa.Column("player", ID, nullable=False),
        sa.ForeignKeyConstraint(["chat"], ["chats.id"], name=op.f("fk_daily_visits_chat")),
        sa.ForeignKeyConstraint(["day"], ["dailies.day"], name=op.f("fk_daily_visits_day")),
        sa.ForeignKeyConstraint(["player"], ["players.id"], name=op.f("fk_daily_visits_player")),
        sa.PrimaryKeyConstraint("chat", "day", "player", name=op.f("pk_daily_visits")),
    )
    op.create_index("ix_daily_visits_player", "daily_visits", ["player"])
    op.create_table(
        "daily_results",
        sa.Column("player", ID, nullable=False),
        sa.Column("day", sa.Integer(), nullable=False),
        sa.Column("is_solved", sa.Boolean(), nullable=False),
        sa.Column("guess_count", sa.Integer(), nullable=False),
        sa.Column("points", sa.Text(), nullable=False),
        sa.Column("finished_ms", sa.BigInteger(), nullable=False),
        sa.ForeignKeyConstraint(["day"], ["dailies.day"], name=op.f("fk_daily_results_day")),
        sa.ForeignKeyConstraint(["player"], ["players.id"], name=op.f("fk_daily_results_player")),
        sa.PrimaryKeyConstraint("player", "day", name=op.f("pk_daily_results")),
    )
    op.add_column("players", sa.Column("language", sa.String(length=8)))
    op.add_column("rounds", sa.Column("day", sa.Integer()))
    _add_partial_index("uq_rounds_room_day", "rounds", ["room", "day"], "day", unique=True)
    _add_columns_of_chats()


def _add_columns_of_chats() -> None:
    op.add_column("chats", sa.Column("language", sa.String(length=8)))
    op.add_column(
        "chats", sa.Column("time_zone", sa.String(length=64), nullable=False, server_default="UTC")
    )
    op.add_column("chats", sa.Column("digest_hour", sa.Integer(), server_default="9"))
    op.add_column("chats", sa.Column("digest_ms", sa.BigInteger()))
    op.add_column("chats", sa.Column("only_thread", sa.BigInteger()))
    _add_partial_index("ix_chats_digest_ms", "chats", ["digest_ms"], "digest_ms")


def _add_partial_index(
    name: str, table: str, columns: list[str], column: str, *, unique: bool = False
) -> None:
    """Index the rows in which ``column`` has a value."""
    where = sa.text(f"{column} IS NOT NULL")
    op.create_index(name, table, columns, unique=unique, postgresql_where=where, sqlite_where=where)
