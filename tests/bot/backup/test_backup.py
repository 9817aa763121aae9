"""A backup taken during play contains every guess accepted before it."""

import asyncio
import re
import shutil
from collections.abc import Callable
from pathlib import Path
from subprocess import Popen
from typing import Any, Final
from zipfile import ZIP_DEFLATED, ZipFile

import pytest
from sqlalchemy import select

from bot.backup import redis_dump, writer
from bot.backup.redis_dump import save_keys
from bot.backup.scratch import create_whole
from bot.monitoring.last_backup import describe_last_backup
from bot.runtime.valkey import EmbeddedValkey
from engine.game.model import Account
from engine.service.core.context import Services
from engine.service.core.requests import Outcome
from engine.service.operators.blocks import read_blocked_groups
from engine.service.workers.scoring import score_guesses
from engine.store.tables import guesses, players
from testbed.room import BEN, MIRA, Room, score_all, unsent
from tests.bot.cli.program import run
from tests.bot.running import HOME, open_home
from tests.engine.service.deleting import finish_deletions, press_delete
from tests.support.corruption import zero_page
from tests.support.services import claim, queue_updates
from tests.system.upgrade.record_backup import BACKUPS

pytestmark = pytest.mark.slow_variants

Change = Callable[[bytes], bytes]

PLAYERS: Final = [Account(number, f"Player {number}") for number in range(1, 9)]
BACKUP_0_2: Final = Path(__file__).with_name("backup-0.2.zip")


async def guess(room: Room, first: int, count: int) -> None:
    """Send guesses with message IDs starting at ``first``."""
    for number in range(first, first + count):
        text = await room.wrong(number)
        assert await room.post(text, PLAYERS[number % 8], message_id=number) is Outcome.ACCEPTED


def repack(source: Path, target: Path, member: str, change: Change) -> None:
    with ZipFile(source) as intact, ZipFile(target, "w") as changed:
        for name in intact.namelist():
            content = intact.read(name)
            changed.writestr(name, change(content) if name == member else content)


async def score_two(services: Services) -> None:
    jobs = await claim(services, 2, lease_ms=2_000)
    await score_guesses(services, jobs)
    await services.guesses.queues[0].complete(jobs)


@pytest.mark.slow
async def test_restore_keeps_each_accepted_guess_once(
    program_server: Popen[str], tmp_path: Path
) -> None:
    async def codemojex(*arguments: str) -> str:
        return (await run(program_server, tmp_path, {}, *arguments)).error

    async with open_home(tmp_path / HOME) as services:
        room = Room(services)
        await room.post("/newgame classic")
        await guess(room, 1_000, 200)
        await queue_updates(services, -1, 3)
        backup = asyncio.create_task(codemojex("backup", "game.zip"))
        next_message_id = 1_200
        while not backup.done():
            await score_two(services)
            await guess(room, next_message_id, 1)
            next_message_id += 1
        assert await backup == ""
        size_kb = (tmp_path / "game.zip").stat().st_size / 1_000
        line = await describe_last_backup(services.redis, services.clock.now_ms())
        assert line.endswith(f"s ago, {size_kb:.1f} kB.")
        assert "game.zip already exists" in await codemojex("backup", "game.zip")
        assert "stop it if it is running" in await codemojex("restore", "game.zip")
    assert "move or rename" in await codemojex("restore", "game.zip")
    (tmp_path / HOME).rename(tmp_path / "lost")
    other_bot = await run(
        program_server, tmp_path, {"TELEGRAM_TOKEN": "7:x"}, "restore", "game.zip"
    )
    assert "game.zip is a backup of bot 4242" in other_bot.error
    assert await codemojex("restore", "game.zip") == ""
    assert not list((tmp_path / HOME).parent.rglob("*.jsonl"))
    async with open_home(tmp_path / HOME) as services:
        assert await unsent(services) == []
        assert len(await services.updates.queues[0].claim(10, 1_000)) == 3
        assert await services.guesses.count_jobs() == 0
        async with services.database.reading() as sql:
            request_ids = (await sql.execute(select(guesses.c.request_id))).scalars().all()
        round_ = await Room(services).round()
    assert {f"-1001:{number}" for number in range(1_000, 1_200)} <= set(request_ids)
    assert round_.guess_count == len(request_ids)


@pytest.mark.slow
async def test_backup_of_version_0_2_is_restored_with_its_queued_guesses(
    program_server: Popen[str], tmp_path: Path
) -> None:
    """Commit 953f0003 wrote this backup, with 20 scored guesses, 30 queued ones and 3 updates."""
    assert (await run(program_server, tmp_path, {}, "restore", str(BACKUP_0_2))).error == ""
    assert not list((tmp_path / HOME).rglob("valkey.rdb"))
    async with open_home(tmp_path / HOME) as services:
        assert await services.guesses.audit() == []
        assert await services.updates.count_jobs() == 3
        assert (await Room(services).round()).guess_count == 50


@pytest.mark.slow
@pytest.mark.parametrize("snapshot", [b"REDIS", b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\nb\r\n"])
async def test_backup_whose_snapshot_is_truncated_or_holds_commands_is_rejected(
    program_server: Popen[str], tmp_path: Path, snapshot: bytes
) -> None:
    repack(BACKUPS / "0.5.0.zip", tmp_path / "game.zip", "valkey.rdb", lambda _: snapshot)
    done = await run(program_server, tmp_path, {}, "restore", "game.zip")
    assert "cannot load the snapshot in game.zip" in done.error
    assert not (tmp_path / HOME).exists()


async def test_running_bots_rounds_end_silently_and_a_stopped_bots_go_on(
    program_server: Popen[str], tmp_path: Path
) -> None:
    async with open_home(tmp_path / HOME) as services:
        undecided, won, paused = (Room(services, -number) for number in (1, 2, 3))
        for room in (undecided, won, paused):
            await room.post("/newgame")
            await room.post(await room.wrong())
        await won.post(await won.secret(), BEN)
        await paused.post("/pause")
        await run(program_server, tmp_path, {}, "backup", "running.zip")
    await run(program_server, tmp_path, {}, "backup", "stopped.zip")

    shutil.rmtree(tmp_path / HOME)
    assert (await run(program_server, tmp_path, {}, "restore", "running.zip")).error == ""
    async with open_home(tmp_path / HOME) as services:
        rounds = [await Room(services, -number).round() for number in (1, 2, 3)]
        assert [each.guess_count for each in rounds] == [1, 2, 1]
        assert [each.winner_id is not None for each in rounds] == [False, True, False]
        assert all(each.ended_ms for each in rounds)
        assert await unsent(services) == []
        room = Room(services, -1)
        assert await room.post("/newgame", message_id=500) is Outcome.ACCEPTED

    shutil.rmtree(tmp_path / HOME)
    assert (await run(program_server, tmp_path, {}, "restore", "stopped.zip")).error == ""
    async with open_home(tmp_path / HOME) as services:
        assert not any([await Room(services, -number).is_over() for number in (1, 2, 3)])
        assert await services.guesses.count_jobs() == 4


@pytest.mark.slow
async def test_player_who_is_deleted_between_the_two_copies_stays_deleted(
    program_server: Popen[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def save_and_delete(*arguments: Any) -> int:
        count = await save_keys(*arguments)
        await press_delete(room, MIRA)
        await finish_deletions(services)
        return count

    monkeypatch.setattr(redis_dump, "save_keys", save_and_delete)
    async with open_home(tmp_path / HOME) as services:
        room = Room(services)
        await room.post("/newgame")
        await room.post(await room.wrong(), MIRA)
        with create_whole(tmp_path / "game.zip") as output:
            await writer.write(output, services.redis, services.database, was_running=True)
    shutil.rmtree(tmp_path / HOME)
    assert (await run(program_server, tmp_path, {}, "restore", "game.zip")).error == ""
    async with open_home(tmp_path / HOME) as services:
        await score_all(services)
        async with services.database.reading() as sql:
            assert MIRA.name not in (await sql.execute(select(players.c.name))).scalars().all()


@pytest.mark.slow
async def test_any_folder_can_hold_the_backup_and_the_data(
    program_server: Popen[str], tmp_path: Path
) -> None:
    name = "Ana's data a#b 100%25 keep?"  # these characters mean something in URLs or SQL
    async with open_home(tmp_path / HOME) as services:
        await Room(services).post("/newgame")
    (tmp_path / name).mkdir()
    await run(program_server, tmp_path, {}, "backup", f"{name}/1.zip")
    moved = {"CODEMOJEX_DATA_DIR": name}
    assert (await run(program_server, tmp_path, moved, "restore", f"{name}/1.zip")).error == ""
    assert (tmp_path / name / "telegram" / "codemojex.sqlite").exists()
    await run(program_server, tmp_path, moved, "backup", f"{name}/2.zip")
    done = await run(program_server, tmp_path, moved, "restore", "--check", f"{name}/2.zip")
    assert done.out.endswith(": 1 group, 0 guesses\n")


@pytest.mark.slow
async def test_check_verifies_a_backup_while_the_bot_runs(
    program_server: Popen[str], tmp_path: Path
) -> None:
    async with open_home(tmp_path / HOME) as services:
        await Room(services).post("/newgame")
        await guess(Room(services), 1_000, 2)
        await score_all(services)
        await run(program_server, tmp_path, {}, "backup", "game.zip")
        (tmp_path / "cut.zip").write_bytes((tmp_path / "game.zip").read_bytes()[:-30])
        intact = await run(program_server, tmp_path, {}, "restore", "--check", "game.zip")
        damaged = await run(program_server, tmp_path, {}, "restore", "--check", "cut.zip")
    assert (intact.code, damaged.code) == (0, 1)
    line = r"Taken \d{4}-\d\d-\d\d \d\d:\d\d UTC by [\d.]+: 1 group, 2 guesses\n"
    assert re.fullmatch(line, intact.out)


@pytest.mark.slow
async def test_backup_of_a_running_bot_needs_no_server_on_the_path(
    program_server: Popen[str], tmp_path: Path
) -> None:
    cron = {"CODEMOJEX_VALKEY_SERVER": "valkey-server", "PATH": str(tmp_path)}
    async with open_home(tmp_path / HOME):
        assert (await run(program_server, tmp_path, cron, "backup", "running.zip")).code == 0
    done = await run(program_server, tmp_path, cron, "backup", "stopped.zip")
    assert "CODEMOJEX_VALKEY_SERVER is invalid" in done.error


@pytest.mark.slow
async def test_backup_is_not_written_to_the_working_directory_of_a_container(
    program_server: Popen[str], tmp_path: Path
) -> None:
    image = {"IN_CODEMOJEX_IMAGE": "1"}
    async with open_home(tmp_path / HOME):
        refused = await run(program_server, tmp_path, image, "backup", "game.zip")
        assert "use an absolute path on a volume" in refused.error
        assert (await run(program_server, tmp_path, image, "backup", f"{tmp_path}/a.zip")).code == 0


@pytest.fixture(scope="session")
def intact_backup(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The backup of a running bot with one open round."""
    folder = tmp_path_factory.mktemp("backup")

    async def play_and_save() -> None:
        async with open_home(folder / HOME) as services:
            await Room(services).post("/newgame")
            with create_whole(folder / "game.zip") as output:
                await writer.write(output, services.redis, services.database, was_running=True)

    asyncio.run(play_and_save())
    return folder / "game.zip"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("member", "change", "reason"),
    [
        ("redis.jsonl", lambda _: b'["UNLINK", "foreign"]', "line 1 of its Redis dump"),
        ("redis.jsonl", lambda lines: lines.partition(b"\n")[2], "redis.jsonl has"),
        ("tables/commands.csv", lambda _: b"", "commands has 0 entries instead of 1)"),
        ("tables/rounds.csv", lambda rows: rows[:-40], "cannot restore"),
        ("tables/rounds.csv", lambda rows: rows * 2, "UNIQUE"),
        ("tables/rounds.csv", lambda rows: rows.replace(b'"ROM', b'"XYZ'), "a missing row"),
        ("manifest.json", lambda text: text.replace(b'"title"', b'"a\\"--"'), "are not those of"),
        ("manifest.json", lambda text: re.sub(rb'"00\d\d"', b'"9999"', text), "unknown schema"),
    ],
)
async def test_repacked_backup_is_rejected_before_anything_changes(
    program_server: Popen[str],
    intact_backup: Path,
    tmp_path: Path,
    *,
    member: str,
    change: Change,
    reason: str,
) -> None:
    repack(intact_backup, tmp_path / "bad.zip", member, change)
    for options in (["--check"], []):
        done = await run(program_server, tmp_path, {}, "restore", *options, "bad.zip")
        assert reason in done.error
    assert not (tmp_path / HOME).exists()


async def test_old_backup_with_an_empty_database_is_rejected(
    program_server: Popen[str], tmp_path: Path
) -> None:
    repack(BACKUPS / "0.23.0.zip", tmp_path / "game.zip", "codemojex.sqlite", lambda _: b"")
    done = await run(program_server, tmp_path, {}, "restore", "--check", "game.zip")
    assert "its database is empty" in done.error


async def test_corrupt_backup_is_rejected_with_one_line_error(
    program_server: Popen[str], tmp_path: Path
) -> None:
    with ZipFile(tmp_path / "game.zip", "w") as zip_file:
        zip_file.writestr("manifest.json", b"\xff")
        zip_file.getinfo("manifest.json").compress_type = ZIP_DEFLATED
    done = await run(program_server, tmp_path, {}, "restore", "game.zip")
    assert done.error.startswith("codemojex: cannot restore game.zip")
    assert not (tmp_path / HOME).exists()


@pytest.mark.slow
async def test_corrupt_database_is_neither_backed_up_nor_restored(
    program_server: Popen[str], migrated_sqlite: str, tmp_path: Path
) -> None:
    with EmbeddedValkey(tmp_path / HOME):
        database = shutil.copyfile(migrated_sqlite, tmp_path / HOME / "codemojex.sqlite")
        zero_page(database)
        done = await run(program_server, tmp_path, {}, "backup", "game.zip")
    assert "backup failed" in done.error
    assert not (tmp_path / "game.zip").exists()
    corrupt = database.read_bytes()
    repack(BACKUPS / "0.23.0.zip", tmp_path / "game.zip", database.name, lambda _: corrupt)
    shutil.rmtree(tmp_path / HOME)
    done = await run(program_server, tmp_path, {}, "restore", "game.zip")
    assert "the database in game.zip is damaged" in done.error
    assert not (tmp_path / HOME).exists()


@pytest.mark.slow
async def test_blocks_survive_a_restore(program_server: Popen[str], tmp_path: Path) -> None:
    async with open_home(tmp_path / HOME):
        await run(program_server, tmp_path, {}, "block", "--yes", "-1001234567890")
        await run(program_server, tmp_path, {}, "backup", "game.zip")
    (tmp_path / HOME).rename(tmp_path / "lost")
    await run(program_server, tmp_path, {}, "restore", "game.zip")
    async with open_home(tmp_path / HOME) as services:
        assert list(await read_blocked_groups(services)) == [-1001234567890]
