"""Replace the ``commented_post = 0`` placeholder, which only version 0.5 resolved, with NULL."""

from alembic import op

revision = "0012"
down_revision = "0011"


def upgrade() -> None:
    op.execute("UPDATE rooms SET commented_post = NULL WHERE commented_post = 0")
