"""Move win counts from ``player_records`` to ``leaderboards``, using the sentinel week -1."""

from alembic import op

revision = "0006"
down_revision = "0005"

_MOVE_WINS = """
INSERT INTO leaderboards (player, room, week, wins) SELECT player, room, -1, won FROM player_records
"""


def upgrade() -> None:
    op.execute(_MOVE_WINS)
    op.drop_table("player_records")
