from __future__ import annotations

import pytest


@pytest.fixture(params=["postgres"])
def migrated_database_url(migrated_database_url: str) -> str:
    """Use only PostgreSQL, to exercise its locks. Chat and Mini App tests use SQLite."""
    return migrated_database_url
