"""Keeps PostgreSQL's statistics, and thereby its cached plans, in step with growing tables.

A plan that was made for a table of a few rows may read all of them, and it is kept until the next
ANALYZE. Autovacuum checks only once a minute, in which a flood or a burst of new players can
multiply the size of a table.
"""

from typing import Final

import sqlalchemy as sa

from engine.store.database import Database
from engine.store.tables import metadata

_MIN_ROWS: Final = 10
_SELECT_DOUBLED: Final = sa.text(
    "SELECT relname FROM pg_class WHERE oid = ANY (CAST(CAST(:names AS text[]) AS regclass[])) "
    "AND pg_stat_get_live_tuples(oid) > 2 * greatest(reltuples, :min_rows) "
    "AND pg_has_role(relowner, 'USAGE')"
).bindparams(names=list(metadata.tables), min_rows=_MIN_ROWS)


async def analyze_doubled_tables(database: Database) -> None:
    """Analyze each table whose rows have doubled since its last ANALYZE. Does nothing on SQLite.

    Tables that our role doesn't own are left to autovacuum.
    """
    if not database.is_postgresql:
        return
    async with database.autocommit() as sql:
        for name in (await sql.execute(_SELECT_DOUBLED)).scalars():
            await sql.execute(sa.text(f"ANALYZE (SKIP_LOCKED) {name}"))
