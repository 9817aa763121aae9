"""Add hints, and the count of guesses without progress.

Revision: 20261221_hints, after 20261221_rights.
"""

import sqlalchemy as sa
from alembic import op

revision = "20261221_hints"
down_revision = "20261221_rights"


def upgrade() -> None:
    op.add_column("rounds", sa.Column("hints", sa.Text(), nullable=False, server_default=""))
    op.add_column(
        "rounds", sa.Column("hinted_ms", sa.BigInteger(), nullable=False, server_default="0")
    )
    op.add_column(
        "rounds", sa.Column("stuck_guesses", sa.Integer(), nullable=False, server_default="0")
    )
