"""Damages an SQLite file as a failing disk does."""

import sqlite3
from contextlib import closing
from pathlib import Path


def zero_page(database: Path, table: str = "guesses") -> None:
    """Overwrite the root page of a table with zeros. Open connections drop their caches."""
    with closing(sqlite3.connect(database)) as connection:
        connection.execute("PRAGMA user_version = 1")
        connection.execute("PRAGMA wal_checkpoint(TRUNCATE)")
        query = "SELECT rootpage FROM sqlite_master WHERE name = ?"
        (page,) = connection.execute(query, [table]).fetchone()
        (page_size,) = connection.execute("PRAGMA page_size").fetchone()
    with database.open("r+b") as file:
        file.seek((page - 1) * page_size)
        file.write(bytes(page_size))
