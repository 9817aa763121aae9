"""Store a search key with each chat title. Add the chat ID to the title of an unknown group."""

import sqlalchemy as sa
from alembic import op

from engine.store.search_keys import build_key

revision = "0021"
down_revision = "0020"


def upgrade() -> None:
    op.add_column("chats", sa.Column("search_key", sa.Text, nullable=False, server_default=""))
    op.execute(
        "UPDATE chats SET title = title || ' ' || CAST(tg_chat_id AS TEXT) "
        "WHERE is_blocked AND title = 'unknown group'"
    )
    sql = op.get_bind()
    titled = sql.execute(sa.text("SELECT id, title FROM chats WHERE title <> ''"))
    if keys := [{"id": row.id, "key": build_key(row.title)} for row in titled]:
        sql.execute(sa.text("UPDATE chats SET search_key = :key WHERE id = :id"), keys)
