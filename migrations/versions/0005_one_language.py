"""Move the language preference from ``players`` to the private chat row in ``chats``."""

import sqlalchemy as sa
from alembic import op

revision = "0005"
down_revision = "20261229_no_records"

_MOVE_CHOICES = """
UPDATE chats SET language = players.language, is_language_chosen = true
FROM players WHERE players.account_ref = chats.chat_ref AND players.language IS NOT NULL
"""


def upgrade() -> None:
    column = sa.Column("is_language_chosen", sa.Boolean, nullable=False, server_default=sa.false())
    op.add_column("chats", column)
    op.execute(_MOVE_CHOICES)
    op.drop_column("players", "language")
