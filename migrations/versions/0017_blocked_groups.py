"""Let operators block groups."""

import sqlalchemy as sa
from alembic import op

revision = "0017"
down_revision = "0016"


def upgrade() -> None:
    op.add_column(
        "chats", sa.Column("is_blocked", sa.Boolean, nullable=False, server_default=sa.false())
    )
    is_blocked = sa.text("is_blocked")
    op.create_index(
        "ix_chats_blocked", "chats", ["id"], postgresql_where=is_blocked, sqlite_where=is_blocked
    )
