"""Add ``rooms.board_round``, the ID of the round shown in the current board message."""

import sqlalchemy as sa
from alembic import op

revision = "0008"
down_revision = "0007"

_ID = sa.String(14).with_variant(sa.String(14, collation="C"), "postgresql")
_FILL_OPEN_ROUNDS = """
UPDATE rooms SET board_round = (
    SELECT id FROM rounds WHERE rounds.room = rooms.id AND over_ms IS NULL
)
WHERE board_message IS NOT NULL
"""


def upgrade() -> None:
    op.add_column("rooms", sa.Column("board_round", _ID))
    op.execute(_FILL_OPEN_ROUNDS)
