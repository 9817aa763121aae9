"""Store when a daily puzzle membership was last renewed."""

import sqlalchemy as sa
from alembic import op

revision = "0014"
down_revision = "0013"


def upgrade() -> None:
    column = sa.Column("renewed_ms", sa.BigInteger, nullable=False, server_default="0")
    op.add_column("daily_members", column)
    op.execute("UPDATE daily_members SET renewed_ms = opened_ms")
