"""Rebuild the search keys, which now also transliterate marks and letters that are emoji."""

import sqlalchemy as sa
from alembic import op

from engine.store.search_keys import build_key

revision = "0023"
down_revision = "0022"


def upgrade() -> None:
    sql = op.get_bind()
    titled = sql.execute(sa.text("SELECT id, title FROM chats WHERE title <> ''"))
    if keys := [{"id": row.id, "key": build_key(row.title)} for row in titled]:
        sql.execute(sa.text("UPDATE chats SET search_key = :key WHERE id = :id"), keys)
