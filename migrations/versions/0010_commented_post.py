"""Store under which channel post a room plays.

Version 0.4 kept that in Redis. 0 tells version 0.5 to look there.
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
