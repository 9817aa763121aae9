"""Distinguish a chosen time zone from the default. Existing chats on UTC count as unset."""

import sqlalchemy as sa
from alembic import op

revision = "0015"
down_revision = "0014"


def upgrade() -> None:
    column = sa.Column("is_zone_chosen", sa.Boolean, nullable=False, server_default=sa.false())
    op.add_column("chats", column)
    op.execute("UPDATE chats SET is_zone_chosen = true WHERE time_zone <> 'UTC'")
