"""Add ``rooms.commented_post``, the channel post whose comment thread hosts the game.

Version 0.4 stored this in Redis. Existing group rooms get the placeholder 0, which tells version
0.5 to read the value from there.
"""

import sqlalchemy as sa
from alembic import op

revision = "0010"
down_revision = "0009"

_MARK_GROUPS = """
UPDATE rooms SET commented_post = 0 WHERE chat IN (SELECT id FROM chats WHERE NOT is_private)
"""


def upgrade() -> None:
    op.add_column("rooms", sa.Column("commented_post", sa.BigInteger))
    op.execute(_MARK_GROUPS)
