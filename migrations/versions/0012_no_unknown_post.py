"""Clear the marker of migration 0010. Only version 0.5 replaced it with the room's channel post."""

from alembic import op

revision = "0012"
down_revision = "0011"


def upgrade() -> None:
    op.execute("UPDATE rooms SET commented_post = NULL WHERE commented_post = 0")
