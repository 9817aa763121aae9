"""A bot doesn't start an empty game because its working directory has changed."""

import re
import shutil
import sqlite3
from collections.abc import Awaitable, Callable
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from pydantic import SecretStr

from bot.errors import ProgramError
from bot.runtime.data_dirs import claim_data_dir, reject_stray_restore, remember_restore
from bot.runtime.database import SQLITE_FILE
from bot.settings import load_settings

Start = Callable[..., Awaitable[None]]


@pytest.fixture
def start(tmp_path: Path, migrated_sqlite: str) -> Start:
    """Claims a data directory, and leaves a game in it unless Telegram rejects the token."""

    async def start(
        name: str, *, is_chosen: bool = False, is_accepted: bool = True, **changes: Any
    ) -> None:
        changes = {"telegram_token": SecretStr("4242:test"), **changes}
        settings = load_settings(tmp_path / name).model_copy(update=changes).for_up()
        await claim_data_dir(settings, is_chosen=is_chosen)
        settings.data_dir.mkdir(parents=True, exist_ok=True)
        file = shutil.copy(migrated_sqlite, settings.data_dir / SQLITE_FILE)
        if is_accepted:
            with closing(sqlite3.connect(file)) as sqlite, sqlite:
                sqlite.execute(
                    "INSERT INTO installation VALUES (true, 'ours', ?)", [settings.tg_bot_id]
                )

    return start


def names(folder: Path) -> Any:
    return pytest.raises(ProgramError, match=re.escape(f"keeps its game in {folder},"))


@pytest.mark.parametrize("is_chosen", [False, True])
async def test_second_directory_is_refused_until_the_first_is_gone(
    start: Start, tmp_path: Path, *, is_chosen: bool
) -> None:
    await start("first", is_chosen=is_chosen)
    await start("first")
    with names(tmp_path / "first"):
        await start("second", telegram_token=SecretStr("4242:rotated"))
    shutil.rmtree(tmp_path / "first")
    await start("second")
    with names(tmp_path / "second"):
        await start("first")


@pytest.mark.parametrize(
    "changes",
    [
        {"is_chosen": True},
        {"database_url": SecretStr("postgresql://localhost/game")},
        {"telegram_token": SecretStr("7:other")},
        {"telegram_api": "http://127.0.0.1:8081"},
    ],
)
async def test_deliberate_second_game_starts_and_leaves_the_first_protected(
    start: Start, tmp_path: Path, changes: dict[str, Any]
) -> None:
    await start("first")
    await start("second", **changes)
    with names(tmp_path / "first"):
        await start("third")


async def test_game_that_was_restored_elsewhere_starts_there(start: Start, tmp_path: Path) -> None:
    await start("first")
    shutil.copytree(tmp_path / "first", tmp_path / "second")
    await start("second")
    with names(tmp_path / "second"):
        await start("third")


async def test_directory_in_which_the_token_was_rejected_is_replaced(
    start: Start, tmp_path: Path
) -> None:
    await start("first", is_accepted=False)
    await start("second")
    with names(tmp_path / "second"):
        await start("first")


async def test_directory_that_another_bot_has_taken_over_is_replaced(
    start: Start, tmp_path: Path
) -> None:
    await start("first")
    await start("first", telegram_token=SecretStr("7:other"))
    await start("second")
    with names(tmp_path / "second"):
        await start("third")


@pytest.mark.parametrize("is_chosen", [False, True])
async def test_damaged_first_game_does_not_stop_its_copy(
    start: Start, tmp_path: Path, *, is_chosen: bool
) -> None:
    await start("first")
    shutil.copytree(tmp_path / "first", tmp_path / "second")
    (tmp_path / "first/telegram" / SQLITE_FILE).write_text("damaged" * 1_000)
    await start("second", is_chosen=is_chosen)
    assert (tmp_path / "second/telegram" / SQLITE_FILE).exists()


async def test_restore_elsewhere_is_refused_only_while_the_game_is_moved_aside(
    start: Start, tmp_path: Path
) -> None:
    first, second = (load_settings(tmp_path / name).for_up() for name in ("first", "second"))
    await start("first")
    reject_stray_restore(second)
    first.data_dir.rename(tmp_path / "first/aside")
    with names(tmp_path / "first"):
        reject_stray_restore(second)
    reject_stray_restore(first)
    reject_stray_restore(second.model_copy(update={"telegram_token": SecretStr("7:other")}))


async def test_restore_elsewhere_is_allowed_after_the_move_to_postgresql(
    start: Start, tmp_path: Path
) -> None:
    first, second = (load_settings(tmp_path / name).for_up() for name in ("first", "second"))
    await start("first")
    await start("first", database_url=SecretStr("postgresql://localhost/game"))
    shutil.rmtree(first.data_dir)
    reject_stray_restore(second)


async def test_empty_directory_is_refused_after_a_restore_elsewhere(
    start: Start, tmp_path: Path
) -> None:
    await start("first")
    (tmp_path / "first").rename(tmp_path / "second")
    await start("first", is_accepted=False)  # leaves an empty database, as `migrate` does
    await remember_restore(load_settings(tmp_path / "second").for_up())
    with names(tmp_path / "second"):
        await start("first")


async def test_bot_starts_if_the_state_directory_cannot_be_created(
    start: Start, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "file").touch()
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "file"))
    await start("first")
    assert (tmp_path / "first/telegram" / SQLITE_FILE).exists()
