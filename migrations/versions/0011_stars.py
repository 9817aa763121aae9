"""Rank the leaderboards by stars. Each earlier win is worth three."""

import sqlalchemy as sa
from alembic import op

revision = "0011"
down_revision = "0010"


def upgrade() -> None:
    stars = sa.Column("stars", sa.Integer, nullable=False, server_default="0")
    op.add_column("leaderboards", stars)
    op.drop_index("ix_leaderboards_best", "leaderboards")
    op.execute("UPDATE leaderboards SET stars = 3 * wins")
    columns: list[str | sa.TextClause] = ["room", "week", sa.text("stars DESC"), "player"]
    op.create_index("ix_leaderboards_best", "leaderboards", columns)
