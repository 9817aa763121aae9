"""A restore doesn't bring back a player who sent /deleteme after the backup."""

import shutil
from dataclasses import replace
from pathlib import Path
from subprocess import Popen
from typing import Final

import pytest
import sqlalchemy as sa

from engine.game.messages import Leaderboard, Winner
from engine.game.model import NO_NAME, Account
from engine.service.core.context import Services
from engine.service.core.requests import Outcome
from engine.store.tables import metadata
from testbed.room import ANA, BEN, Room, score_all
from tests.bot.cli.program import run
from tests.bot.running import HOME, open_home
from tests.engine.service.daily.playing import private_chat
from tests.engine.service.deleting import finish_deletions, press_delete
from tests.system.upgrade.record_backup import BACKUPS

LOG: Final = HOME.with_name("deleted-players")
VERA: Final = Account(987_654_321, "Veronika")


async def dump_rows(services: Services) -> str:
    async with services.database.reading() as sql:
        return str([(await sql.execute(sa.select(it))).all() for it in metadata.sorted_tables])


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


async def test_player_is_deleted_although_the_log_cannot_be_written(
    services: Services, tmp_path: Path
) -> None:
    room = Room(replace(services, deletion_log=tmp_path))
    await room.post("/newgame", VERA)
    assert await press_delete(room, VERA) is Outcome.DELETED
    assert VERA.name not in await dump_rows(services)


async def test_restore_changes_nothing_if_the_log_is_unreadable(
    program_server: Popen[str], tmp_path: Path
) -> None:
    (tmp_path / LOG).mkdir(parents=True)
    done = await run(program_server, tmp_path, {}, "restore", str(BACKUPS / "0.24.0.zip"))
    assert f"cannot read {tmp_path / LOG}" in done.error
    assert not (tmp_path / HOME).exists()
