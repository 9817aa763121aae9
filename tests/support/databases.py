"""Marks that choose the database of a test."""

import pytest

on_postgres = pytest.mark.parametrize("migrated_database_url", ["postgres"], indirect=True)
on_both = pytest.mark.parametrize("migrated_database_url", ["sqlite", "postgres"], indirect=True)
