"""Store with each answer when the bot received its typed guess."""

import sqlalchemy as sa
from alembic import op

revision = "0009"
down_revision = "0008"


def upgrade() -> None:
    op.add_column("outbox", sa.Column("received_ms", sa.BigInteger))
