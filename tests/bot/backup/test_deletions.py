"""A restore doesn't bring back a player who sent /deleteme after the backup."""

import shutil
from dataclasses import replace
from pathlib import Path
from subprocess import Popen
from typing import Any, Final

import pytest
import sqlalchemy as sa

from bot.runtime import deletions
from engine.game.messages import Leaderboard, Winner
from engine.game.model import NO_NAME, Account
from engine.service.core.context import Services
from engine.service.core.requests import Outcome
from engine.store import bans, players
from engine.store.tables import metadata
from testbed.room import ANA, BEN, Room, score_all
from tests.bot.cli.program import run
from tests.bot.running import HOME, open_home
from tests.engine.service.daily.playing import private_chat
from tests.engine.service.deleting import finish_deletions, press_delete
from tests.support.databases import on_both
from tests.system.upgrade.record_backup import BACKUPS

LOG: Final = HOME.with_name("deleted-players")
VERA: Final = Account(987_654_321, "Veronika")


type Rows = dict[sa.Table, list[dict[str, Any]]]


async def read_rows(services: Services) -> Rows:
    rows = {}
    async with services.database.reading() as sql:
        for table in metadata.sorted_tables:
            rows[table] = [row._asdict() for row in await sql.execute(sa.select(table))]
    return rows


async def dump_rows(services: Services) -> str:
    return str(list((await read_rows(services)).values()))


async def win(room: Room, winner: Account) -> None:
    await room.post("/newgame")
    await room.post(await room.wrong(), BEN)
    await room.post(await room.secret(), winner)


@pytest.mark.parametrize("is_running", [pytest.param(True, marks=pytest.mark.slow), False])
async def test_deleted_winner_is_named_in_no_restored_row_message_or_queued_win(
    program_server: Popen[str], tmp_path: Path, *, is_running: bool
) -> None:
    async with open_home(tmp_path / HOME) as services:
        room = Room(services)
        await win(room, VERA)
        await score_all(services)
        await win(room, VERA)
        if is_running:
            await run(program_server, tmp_path, {}, "backup", "game.zip")
    if not is_running:
        await run(program_server, tmp_path, {}, "backup", "game.zip")
    async with open_home(tmp_path / HOME) as services:
        await press_delete(Room(services), VERA)
    assert str(VERA.tg_user_id) not in (tmp_path / LOG).read_text()
    shutil.rmtree(tmp_path / HOME)

    done = await run(program_server, tmp_path, {}, "restore", "game.zip")
    assert "/deleteme later: 1." in done.out
    assert "missing" not in done.out
    async with open_home(tmp_path / HOME) as services:
        await score_all(services)
        assert VERA.name not in await dump_rows(services)
        await finish_deletions(services)
        assert str(VERA.tg_user_id) not in await dump_rows(services)
        room = Room(services)
        await room.post("/top", message_id=1_000)
        (top,) = await room.messages(Leaderboard)
        assert top.all_time == (Winner(1, NO_NAME, 6),)


@pytest.mark.slow
async def test_restore_deletes_a_private_chat_and_keeps_a_player_who_came_back(
    program_server: Popen[str], tmp_path: Path
) -> None:
    async with open_home(tmp_path / HOME) as services:
        room = Room(services)
        await win(room, ANA)
        await score_all(services)
        await press_delete(room, ANA)
        await finish_deletions(services)
        await room.post("/newgame", ANA)
        await private_chat(services, VERA).post("/rules", VERA)
        await run(program_server, tmp_path, {}, "backup", "game.zip")
        with (tmp_path / LOG).open("ab") as log:
            log.write(b"\nPLR0\0\0\xff")  # a write during a power failure
        await press_delete(room, VERA)
    shutil.rmtree(tmp_path / HOME)
    done = await run(program_server, tmp_path, {}, "restore", "game.zip")
    assert "/deleteme later: 1." in done.out
    async with open_home(tmp_path / HOME) as services:
        await finish_deletions(services)
        rows = await dump_rows(services)
    assert str(VERA.tg_user_id) not in rows
    assert f"'{ANA.name}'" in rows


@pytest.mark.slow
async def test_renew_boards_repeats_the_deletions_that_a_snapshot_lacks(
    program_server: Popen[str], tmp_path: Path
) -> None:
    async with open_home(tmp_path / HOME) as services:
        await Room(services).post("/newgame", VERA)
    shutil.copytree(tmp_path / HOME, tmp_path / "snapshot")
    async with open_home(tmp_path / HOME) as services:
        await press_delete(Room(services), VERA)
    shutil.rmtree(tmp_path / HOME)
    (tmp_path / "snapshot").rename(tmp_path / HOME)
    async with open_home(tmp_path / HOME) as services:
        assert (await run(program_server, tmp_path, {}, "renew-boards")).error == ""
        assert VERA.name not in await dump_rows(services)


async def repeat_on_old_rows(room: Room, old_rows: Rows) -> None:
    """Put back the rows from before a deletion, as a rollback does, and repeat the log."""
    services = room.services
    await finish_deletions(services)
    async with services.database.transaction() as sql:
        for table in reversed(metadata.sorted_tables):
            await sql.execute(sa.delete(table))
        for table, rows in old_rows.items():
            if rows:
                await sql.execute(sa.insert(table), rows)
    assert VERA.name in await dump_rows(services)
    await repeat_log(services)


async def repeat_log(services: Services) -> None:
    assert services.deletion_log
    await deletions.repeat(services, deletions.read_log(services.deletion_log))
    await finish_deletions(services)


@pytest.fixture
def logged_room(services: Services, tmp_path: Path) -> Room:
    return Room(replace(services, deletion_log=tmp_path / LOG))


@pytest.mark.slow
@on_both
@pytest.mark.parametrize("is_ignored_again", [False, True])
async def test_name_of_an_ignored_user_who_never_guessed_stays_erased(
    logged_room: Room, tmp_path: Path, *, is_ignored_again: bool
) -> None:
    services = logged_room.services
    groups = [logged_room, Room(services, -1002)]
    for group in groups:
        await group.post("/ignore", replied_to=VERA)
        await group.post("/ignore", replied_to=BEN)
    old_rows = await read_rows(services)
    if is_ignored_again:
        await logged_room.post("/ignore", replied_to=VERA._replace(name="Renamed"))
    await press_delete(logged_room, VERA)
    log = (tmp_path / LOG).read_text()
    assert bans.hash_account(VERA.tg_user_id) not in log

    await repeat_on_old_rows(logged_room, old_rows)
    assert VERA.name not in await dump_rows(services)
    names = [row["name"] for row in (await read_rows(services))[metadata.tables["bans"]]]
    assert sorted(names) == [BEN.name, BEN.name, NO_NAME, NO_NAME]


@pytest.mark.slow
@on_both
async def test_player_who_came_back_keeps_her_new_games_and_name(logged_room: Room) -> None:
    services = logged_room.services
    other_group = Room(services, -1002)
    for is_back in (False, True):
        await win(logged_room, VERA)
        await private_chat(services, VERA).post("/newgame", VERA, message_id=100 + is_back)
        await other_group.post("/ignore", replied_to=VERA)
        await score_all(services)
        if not is_back:
            await press_delete(logged_room, VERA)
            await finish_deletions(services)
    rows = await dump_rows(services)
    await repeat_log(services)
    assert await dump_rows(services) == rows
    async with services.database.reading() as sql:
        assert (await logged_room.round()).winner_id == await players.find(sql, VERA.tg_user_id)


@pytest.mark.slow
async def test_restore_without_the_log_says_that_deleted_players_are_back(
    program_server: Popen[str], tmp_path: Path
) -> None:
    done = await run(program_server, tmp_path, {}, "restore", str(BACKUPS / "0.25.0.zip"))
    assert done.code == 0
    assert f"{tmp_path / LOG} is missing or empty" in done.out


async def test_player_is_deleted_although_the_log_cannot_be_written(
    services: Services, tmp_path: Path
) -> None:
    room = Room(replace(services, deletion_log=tmp_path))
    await room.post("/newgame", VERA)
    assert await press_delete(room, VERA) is Outcome.DELETED
    assert VERA.name not in await dump_rows(services)


@pytest.mark.slow
async def test_restore_changes_nothing_if_the_log_is_unreadable(
    program_server: Popen[str], tmp_path: Path
) -> None:
    (tmp_path / LOG).mkdir(parents=True)
    done = await run(program_server, tmp_path, {}, "restore", str(BACKUPS / "0.24.0.zip"))
    assert f"cannot read {tmp_path / LOG}" in done.error
    assert not (tmp_path / HOME).exists()
