"""Give ID columns conventional names, and rename the matching keys in outbox messages.

No table is copied. Version 0.12.0 cannot use the new schema, so its processes must stop first.

The ``outbox`` table is renamed to protect against a 0.12.0 process that was left running. After a
job fails, that version checks the database by writing to ``outbox``. If the check fails too, it
assumes an outage and returns the job to the queue, instead of dead-lettering or dropping it.
"""

import re

import sqlalchemy as sa
from alembic import op

revision = "0016"
down_revision = "0015"

_OLD_COLUMNS = {
    "bans": ["chat"],
    "chats": ["chat_ref", "only_thread", "paused_by"],
    "commands": ["source"],
    "daily_members": ["chat", "player", "room"],
    "daily_results": ["player"],
    "deletions": ["player", "successor", "private_chat", "account_ref"],
    "former_chats": ["chat_ref", "chat"],
    "group_results": ["chat", "player"],
    "guesses": ["job", "round", "player", "codes", "source"],
    "history": ["verb", "player"],
    "installation": ["bot_ref"],
    "leaderboards": ["player", "chat"],
    "outbox_messages": ["chat", "thread", "reply_to"],
    "players": ["account_ref"],
    "rooms": ["chat", "thread", "paused_by", "board_message", "board_round", "commented_post"],
    "rounds": ["room", "paused_ms", "opened_by", "over_ms", "winner"],
    "standings": ["round", "player"],
}
_OLD_MESSAGE_KEYS = [
    "account_ref",
    "changes_keys",
    "codes",
    "commented_post",
    "player",
    "round",
    "seal",
    "thread",
]
_IRREGULAR_NAMES = {
    "account_ref": "tg_user_id",
    "bot_ref": "tg_bot_id",
    "changes_keys": "updates_keyboard",
    "chat_ref": "tg_chat_id",
    "codes": "emoji_ids",
    "commented_post": "channel_post_id",
    "opened_by": "opener_tg_user_id",
    "over_ms": "ended_ms",
    "paused_ms": "total_paused_ms",
    "seal": "commitment",
    "source": "request_id",
    "verb": "action_type",
}
_IRREGULAR_INDEXES_AND_CONSTRAINTS = {
    "fk_outbox_chat": "fk_outbox_messages_chat_id",
    "ix_guesses_round_seq": "ix_guesses_round_id_seq",
    "ix_outbox_capped": "ix_outbox_messages_capped",
    "ix_outbox_chat": "ix_outbox_messages_chat_id",
    "pk_outbox": "pk_outbox_messages",
    "uq_rooms_chat_thread": "uq_rooms_chat_id_thread_id",
    "uq_rounds_room_day": "uq_rounds_room_id_day",
    "uq_rounds_room_number": "uq_rounds_room_id_number",
}


def upgrade() -> None:
    op.rename_table("outbox", "outbox_messages")
    for table, columns in _OLD_COLUMNS.items():
        names = _map_index_and_constraint_names(table, columns)
        if op.get_bind().dialect.name == "postgresql":
            _rename_postgresql_indexes_and_constraints(table, names)
        else:
            _rename_sqlite_indexes(table, names)
            _rename_sqlite_constraints(table, names)
        for column in columns:
            op.execute(f"ALTER TABLE {table} RENAME COLUMN {column} TO {_new_name(column)}")
    _rename_message_keys()


def _new_name(old: str) -> str:
    return _IRREGULAR_NAMES.get(old, f"{old}_id")


def _map_index_and_constraint_names(table: str, columns: list[str]) -> dict[str, str]:
    """Map every name that may have been derived from these columns to its new name."""
    names = dict(_IRREGULAR_INDEXES_AND_CONSTRAINTS)
    for prefix in ("ix", "uq", "fk"):
        for column in columns:
            names[f"{prefix}_{table}_{column}"] = f"{prefix}_{table}_{_new_name(column)}"
    return names


def _rename_postgresql_indexes_and_constraints(table: str, names: dict[str, str]) -> None:
    sql = op.get_bind()
    constraints = sa.text("SELECT conname FROM pg_constraint WHERE conrelid = to_regclass(:table)")
    for name in sql.scalars(constraints, {"table": table}).all():
        if name in names:
            op.execute(f"ALTER TABLE {table} RENAME CONSTRAINT {name} TO {names[name]}")
    for index in sa.inspect(sql).get_indexes(table):
        name = str(index["name"])
        if name in names:
            op.execute(f"ALTER INDEX {name} RENAME TO {names[name]}")


def _rename_sqlite_indexes(table: str, names: dict[str, str]) -> None:
    """Rebuild indexes under their new names, because SQLite has no ALTER INDEX."""
    query = "SELECT name, sql FROM sqlite_master WHERE type = 'index' AND tbl_name = ?"
    for name, definition in op.get_bind().exec_driver_sql(query, (table,)).all():
        if name in names:
            op.drop_index(name)
            unquoted = definition.replace(f'"{table}"', table)  # renaming a table adds quotes
            op.execute(unquoted.replace(name, names[name]))


def _rename_sqlite_constraints(table: str, names: dict[str, str]) -> None:
    """Edit the stored CREATE TABLE statement, because SQLite has no RENAME CONSTRAINT.

    This is safe for changes that don't affect the stored rows, and the RENAME COLUMN that follows
    validates and reloads the schema: https://www.sqlite.org/lang_altertable.html#otheralter
    """
    sql = op.get_bind()
    found = sql.exec_driver_sql("SELECT sql FROM sqlite_master WHERE name = ?", (table,))
    definition = re.sub(r"\w+", lambda word: names.get(word[0], word[0]), found.scalar_one())
    op.execute("PRAGMA writable_schema = ON")
    try:
        sql.exec_driver_sql("UPDATE sqlite_master SET sql = ? WHERE name = ?", (definition, table))
    except sa.exc.OperationalError as error:
        # SQLite builds in defensive mode forbid the edit. The constraints work under any name.
        if "may not be modified" not in str(error):
            raise
    op.execute("PRAGMA writable_schema = OFF")


def _rename_message_keys() -> None:
    """Rename JSON keys at any depth. Values cannot match, because their quotes are escaped."""
    outbox = sa.table("outbox_messages", sa.column("body", sa.Text))
    body: sa.ColumnElement[str] = outbox.c.body
    for key in _OLD_MESSAGE_KEYS:
        body = sa.func.replace(body, f'"{key}":', f'"{_new_name(key)}":')
    op.execute(outbox.update().values(body=body))
