"""Key the leaderboards by chat instead of by room, adding up the topics of each forum."""

import sqlalchemy as sa
from alembic import op

revision = "0013"
down_revision = "0012"

_ID = sa.String(14).with_variant(sa.String(14, collation="C"), "postgresql")
_SUM_TOPICS = """
CREATE TABLE leaderboard_totals AS
SELECT player, chat, week, sum(wins) AS wins, sum(stars) AS stars
FROM leaderboards JOIN rooms ON rooms.id = leaderboards.room
GROUP BY player, chat, week
"""


def upgrade() -> None:
    op.execute(_SUM_TOPICS)
    op.drop_table("leaderboards")
    op.create_table(
        "leaderboards",
        sa.Column("player", _ID, sa.ForeignKey("players.id", ondelete="CASCADE"), primary_key=True),
        sa.Column("chat", _ID, sa.ForeignKey("chats.id", ondelete="CASCADE"), primary_key=True),
        sa.Column("week", sa.Integer, primary_key=True),
        sa.Column("wins", sa.Integer, nullable=False),
        sa.Column("stars", sa.Integer, nullable=False, server_default="0"),
    )
    op.execute("INSERT INTO leaderboards SELECT * FROM leaderboard_totals")
    op.drop_table("leaderboard_totals")
    columns: list[str | sa.TextClause] = ["chat", "week", sa.text("stars DESC"), "player"]
    op.create_index("ix_leaderboards_best", "leaderboards", columns)
    if op.get_bind().dialect.name == "postgresql":
        op.execute("ANALYZE leaderboards")  # the planner has no statistics for the new table
