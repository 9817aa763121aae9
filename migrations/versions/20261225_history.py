"""Keep a history of the operators' actions.

Revision: 20261225_history, after 20261221_privacy.
"""

import sqlalchemy as sa
from alembic import op

revision = "20261225_history"
down_revision = "20261221_privacy"

ID = sa.String(length=14).with_variant(sa.String(length=14, collation="C"), "postgresql")


def upgrade() -> None:
    op.create_table(
        "history",
        sa.Column("id", ID, nullable=False),
        sa.Column("at_ms", sa.BigInteger(), nullable=False),
        sa.Column("operator", sa.Text(), nullable=False),
        sa.Column("tool", sa.Text(), nullable=False),
        sa.Column("verb", sa.Text(), nullable=False),
        sa.Column("target", sa.Text(), nullable=False),
        sa.Column("player", ID),
        sa.Column("before", sa.Text(), nullable=False),
        sa.Column("after", sa.Text(), nullable=False),
        sa.PrimaryKeyConstraint("id", name=op.f("pk_history")),
    )
    op.create_index("ix_history_target_id", "history", ["target", "id"])
