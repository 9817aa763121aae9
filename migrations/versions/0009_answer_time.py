"""Add ``outbox.received_ms``, the arrival time of a typed guess, to measure reply latency."""

import sqlalchemy as sa
from alembic import op

revision = "0009"
down_revision = "0008"


def upgrade() -> None:
    op.add_column("outbox", sa.Column("received_ms", sa.BigInteger))
