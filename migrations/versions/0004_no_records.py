"""Drop round streaks and room records, keeping only the win count per player."""

from alembic import op

revision = "20261229_no_records"
down_revision = "20261229_no_votes"


def upgrade() -> None:
    op.drop_table("room_records")
    op.drop_column("rooms", "streak_days")
    op.drop_column("rooms", "last_opened_ms")
    op.drop_column("player_records", "played")
    op.drop_column("player_records", "in_a_row")
    op.execute("DELETE FROM player_records WHERE won = 0")
