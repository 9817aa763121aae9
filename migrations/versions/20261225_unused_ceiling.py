"""Drop the unused column ``rooms.chat_ceiling``.

Revision: 20261225_unused_ceiling, after 20261225_own_best.
"""

from alembic import op

revision = "20261225_unused_ceiling"
down_revision = "20261225_own_best"


def upgrade() -> None:
    op.drop_column("rooms", "chat_ceiling")
