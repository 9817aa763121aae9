"""Add ``standings.last_seq``, the sequence number of the player's latest guess in the round."""

import sqlalchemy as sa
from alembic import op

revision = "0007"
down_revision = "0006"

_FILL_OPEN_ROUNDS = """
UPDATE standings SET last_seq = (
    SELECT coalesce(max(seq), 0) FROM guesses
    WHERE guesses.player = standings.player AND guesses.round = standings.round AND is_counted
)
WHERE round IN (SELECT id FROM rounds WHERE over_ms IS NULL)
"""


def upgrade() -> None:
    last_seq = sa.Column("last_seq", sa.BigInteger, nullable=False, server_default="0")
    op.add_column("standings", last_seq)
    op.execute(_FILL_OPEN_ROUNDS)
