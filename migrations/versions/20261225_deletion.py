"""Find everything that /deleteme erases through an index.

Revision: 20261225_deletion, after 20261225_unused_ceiling.
"""

import sqlalchemy as sa
from alembic import op

revision = "20261225_deletion"
down_revision = "20261225_unused_ceiling"


def upgrade() -> None:
    op.add_column("deletions", sa.Column("account_ref", sa.BigInteger))
    for column in ("account_ref", "successor", "private_chat"):
        op.create_index(f"ix_deletions_{column}", "deletions", [column])
    for table in ("outbox", "former_chats"):
        op.create_index(f"ix_{table}_chat", table, ["chat"])
    for table, column in (("rounds", "opened_by"), ("history", "player")):
        is_set = sa.text(f"{column} IS NOT NULL")
        name = f"ix_{table}_{column}"
        op.create_index(name, table, [column], postgresql_where=is_set, sqlite_where=is_set)
    if op.get_bind().dialect.name == "postgresql":
        for table in ("commands", "guesses"):
            op.alter_column(table, "source", type_=sa.Text(collation="C"))
