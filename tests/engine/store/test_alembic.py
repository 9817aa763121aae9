"""The Alembic workflow of CONTRIBUTING.md, run in a copy of the project."""

import asyncio
import os
import shutil
import sqlite3
import sys
from contextlib import closing
from pathlib import Path
from typing import Final, NamedTuple

import pytest
import sqlalchemy as sa

from bot.runtime.database import SQLITE_FILE
from engine.service.core.context import Services
from engine.store.tables import metadata
from testbed.room import ANA, Room
from tests.bot.running import HOME
from tests.engine.service.daily.playing import play_from
from tests.support.databases import on_both

_ROOT: Final = Path(__file__).parents[3]
_SQLITE_INDEXES: Final = "SELECT sql FROM sqlite_master WHERE type = 'index' AND sql IS NOT NULL"
_POSTGRES_INDEXES: Final = "SELECT indexdef FROM pg_indexes WHERE schemaname = current_schema"
_NEW_COLUMNS: Final = """
for table in (players, chats, rounds, guesses, leaderboards):
    table.append_column(_flag("is_vip", server_default=sa.false()))
rooms.append_column(_flag("is_open", server_default=sa.true()))
rooms.append_column(_id("host", sa.ForeignKey("players.id"), nullable=True, index=True))
players.append_column(_text("nickname", nullable=True, unique=True))
standings.append_column(_number("bonus", server_default="0"))
standings.append_constraint(sa.Index("ix_bonus", "first_seq", sa.desc(sa.column("bonus"))))
"""


class Result(NamedTuple):
    exit_code: int | None
    output: str


@pytest.fixture
def project(tmp_path: Path) -> Path:
    for package in ("engine", "migrations"):
        shutil.copytree(_ROOT / package, tmp_path / "project" / package)
    shutil.copy(_ROOT / "pyproject.toml", tmp_path / "project")
    return tmp_path / "project"


async def try_alembic(project: Path, command: str, database_url: str = "") -> Result:
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "alembic", *command.split()),
        cwd=project,
        env=os.environ | {"DATABASE_URL": database_url, "CODEMOJEX_DATA_DIR": ""},
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
    )
    output, _ = await process.communicate()
    return Result(process.returncode, output.decode())


async def run_alembic(project: Path, command: str, database_url: str = "") -> None:
    result = await try_alembic(project, command, database_url)
    assert result.exit_code == 0, result.output


async def read_indexes(services: Services) -> set[str]:
    query = _POSTGRES_INDEXES if services.database.is_postgresql else _SQLITE_INDEXES
    async with services.database.reading() as sql:
        return set((await sql.execute(sa.text(query))).scalars())


async def read_row_counts(services: Services) -> dict[str, int]:
    counts = {}
    async with services.database.reading() as sql:
        for name, table in metadata.tables.items():
            found = await sql.execute(sa.select(sa.func.count()).select_from(table))
            counts[name] = found.scalar_one()
    return counts


@on_both
@pytest.mark.slow
async def test_generated_migrations_add_and_drop_columns_and_keep_rows_and_indexes(
    project: Path, services: Services, migrated_database_url: str
) -> None:
    async def migrate_to(source: str) -> None:
        tables.write_text(source)
        await run_alembic(project, "revision --autogenerate -m change")
        await run_alembic(project, "upgrade head", migrated_database_url)
        await run_alembic(project, "check", migrated_database_url)

    await play_from(Room(services), ANA)
    row_counts = await read_row_counts(services)
    indexes = await read_indexes(services)
    tables = project / "engine/store/tables.py"
    original = tables.read_text()

    await migrate_to(original + _NEW_COLUMNS)
    assert await read_indexes(services) > indexes
    assert any("bonus DESC" in index for index in await read_indexes(services))
    await migrate_to(original)
    assert await read_indexes(services) == indexes
    assert await read_row_counts(services) == row_counts


@pytest.mark.slow
async def test_migration_that_breaks_a_foreign_key_is_rolled_back(
    project: Path, services: Services, migrated_database_url: str
) -> None:
    await play_from(Room(services), ANA)
    await run_alembic(project, "revision -m broken")
    (script,) = (project / "migrations/versions").glob("*_broken.py")
    script.write_text(script.read_text().replace("pass", 'op.execute("DELETE FROM players")'))
    result = await try_alembic(project, "upgrade head", migrated_database_url)
    assert "missing row of players" in result.output
    assert (await read_row_counts(services))["players"] == 1


def test_sqlite_indexes_match_their_definitions(migrated_sqlite: str) -> None:
    """Alembic compares neither the sort order nor the condition of an index on SQLite."""
    with sa.create_engine("sqlite://", poolclass=sa.NullPool).begin() as fresh:
        metadata.create_all(fresh)
        expected = set(fresh.exec_driver_sql(_SQLITE_INDEXES).scalars())
    with closing(sqlite3.connect(migrated_sqlite)) as migrated:
        assert {index for (index,) in migrated.execute(_SQLITE_INDEXES)} == expected


@pytest.mark.slow
async def test_common_alembic_commands_work_without_setup(project: Path) -> None:
    versions = project / "migrations/versions"
    newest, _, _ = max(versions.glob("*.py")).name.partition("_")
    for command in ("check", "history", "heads", "revision --autogenerate -m next"):
        await run_alembic(project, command)
    assert (versions / f"{int(newest) + 1:04}_next.py").exists()
    for command in ("upgrade head", "current", "stamp head"):
        await run_alembic(project, command)
    assert (project / HOME / SQLITE_FILE).exists()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("command", "advice"),
    [("downgrade -1", "restore a backup"), ("upgrade head --sql", "without --sql")],
)
async def test_unsupported_command_prints_one_line_hint(
    project: Path, migrated_database_url: str, command: str, advice: str
) -> None:
    result = await try_alembic(project, command, migrated_database_url)
    (line,) = result.output.splitlines()
    assert result.exit_code == 1
    assert advice in line


@pytest.mark.slow
async def test_unusable_database_is_reported_in_one_line(project: Path) -> None:
    result = await try_alembic(project, "current", f"sqlite:///{project}/pyproject.toml")
    (line,) = result.output.splitlines()
    assert "correct DATABASE_URL" in line
