"""Moving an installation between the embedded servers and external ones."""

import asyncio
import json
import shutil
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import AsyncExitStack
from itertools import cycle
from pathlib import Path
from subprocess import Popen
from typing import Any, Final
from zipfile import ZipFile

import pytest
import sqlalchemy as sa
from alembic.command import upgrade
from pydantic import SecretStr
from redis.asyncio import Redis

from bot.backup import redis_dump
from bot.backup.reader import open_backup
from bot.backup.redis_dump import load_keys
from bot.backup.restore import _copy
from bot.composition.process import serve_telegram
from bot.composition.services import open_services
from bot.errors import ProgramError
from bot.runtime.database import connect_database
from bot.runtime.installation import read_installation
from bot.runtime.valkey import EmbeddedValkey
from bot.runtime.valkey.aof import FOLDER
from bot.settings import load_settings
from engine import redis_keys
from engine.lanes import State
from engine.service.core.context import Services
from engine.service.core.requests import Outcome
from engine.service.workers.maintenance import Maintenance
from engine.service.workers.scoring import score_guesses
from engine.store.installation import Installation
from engine.store.tables import chats, metadata
from migrations.run import _config, open_transaction
from migrations.schema import has_newest_schema
from testbed.fake_telegram import Chat, FakeTelegram
from testbed.room import ANA, BEN, MIRA, Room, score_all, unsent
from testbed.servers.cluster import Cluster
from testbed.servers.postgres import PostgresServer
from testbed.servers.sentinel import run_sentinels
from testbed.servers.tools import provide_redis_7, require
from tests.bot.cli import program
from tests.bot.running import HOME, make_settings, open_home
from tests.bot.telegram.inbound.entry import build_updates, open_inbox
from tests.engine.service.daily.playing import play, private_chat
from tests.engine.service.deleting import finish_deletions, press_delete
from tests.support.services import claim, dead_letter_all, queue_updates

pytestmark = [
    pytest.mark.slow,
    pytest.mark.parametrize("database_url", ["postgres"], indirect=True),
]

EMBEDDED: Final = {"REDIS_URL": "", "DATABASE_URL": ""}
Run = Callable[..., Awaitable[program.Done]]


@pytest.fixture
def redis_url(tmp_path: Path) -> Iterator[str]:
    with EmbeddedValkey(tmp_path / "redis-7", binary=require(provide_redis_7())) as server:
        yield server.url


@pytest.fixture
async def redis(redis_url: str) -> AsyncIterator[Redis]:
    async with Redis.from_url(redis_url) as client:
        yield client


@pytest.fixture
def codemojex(
    program_server: Popen[str],
    tmp_path: Path,
    telegram: FakeTelegram,
    redis_url: str,
    database_url: str,
) -> Run:
    """Runs a command with the external servers, unless keywords change its environment."""
    environment = {
        "TELEGRAM_TOKEN": telegram.token,
        "CODEMOJEX_TELEGRAM_API": telegram.url,
        "REDIS_URL": redis_url,
        "DATABASE_URL": database_url,
    }

    async def run(command: str, **changes: str) -> program.Done:
        return await program.run(program_server, tmp_path, environment | changes, *command.split())

    return run


@pytest.fixture
async def backup(codemojex: Run, tmp_path: Path) -> Path:
    """A backup of a running bot with an open round, a waiting guess and an unsent message."""
    async with open_home(tmp_path / HOME) as services:
        room = Room(services)
        await room.post("/newgame")
        await room.post(await room.wrong())
        await room.post("/rules")
        assert (await codemojex("backup game.zip", **EMBEDDED)).error == ""
    return tmp_path / "game.zip"


async def read_rows(services: Services) -> dict[str, Any]:
    rows = {}
    async with services.database.reading() as sql:
        for name, table in metadata.tables.items():
            rows[name] = set(await sql.execute(sa.select(table)))
    return rows


async def read_guesses(services: Services, room: Room) -> list[Any]:
    """Return the stored jobs of a room in each state."""
    room_id = (await Room(services, room.location.tg_chat_id).round()).room_id
    inspector = services.guesses.of(room_id).inspector
    return [await inspector.browse(state, room_id) for state in State]


async def list_tables(database_url: str) -> list[str]:
    query = sa.text("SELECT tablename FROM pg_tables WHERE schemaname = 'public'")
    async with connect_database(database_url) as database, database.reading() as sql:
        return list((await sql.execute(query)).scalars())


async def leave_work_in_each_state(room: Room, paused: Room) -> None:
    """Create scored, dead-lettered, leased and queued guesses for Ana, and delete Mira's data."""
    services = room.services
    await play(services, MIRA)
    await press_delete(room, MIRA)
    await finish_deletions(services)
    await room.post("/newgame")
    await room.post(await room.wrong(0))
    await score_all(services)
    await room.post(await room.wrong(1))
    await dead_letter_all(services, "a bug")
    await room.post(await room.wrong(2))
    await claim(services, lease_ms=1)
    await room.post(await room.wrong(3), message_id=77)
    await room.post("/rules")
    await paused.post("/newgame")
    await paused.post(await paused.secret(), BEN)
    await paused.post("/pause")


async def test_move_to_postgres_preserves_all_rows_guesses_updates_and_messages(
    codemojex: Run, tmp_path: Path, group: Chat, redis_url: str, database_url: str
) -> None:
    telegram = group.telegram
    paused_group = telegram.supergroup("Paused", group.owner)
    async with open_home(tmp_path / HOME) as old, open_inbox(old, telegram) as inbox:
        rooms = [Room(old, group.id), Room(old, paused_group.id)]
        await leave_work_in_each_state(*rooms)
        await inbox.store(build_updates(group, group.owner, "/help"))
        await old.redis.set(redis_keys.POLLING_LOCK, "killed", ex=600)
        rows = await read_rows(old)
        guesses = [await read_guesses(old, room) for room in rooms]

    assert (await codemojex("backup game.zip", **EMBEDDED)).error == ""
    done = await codemojex("restore game.zip")
    assert (done.error, done.out.count("\n")) == ("", 2)  # the destination and the result

    urls = {"redis_url": SecretStr(redis_url), "database_url": SecretStr(database_url)}
    settings = make_settings(telegram, calls_per_second=0, **urls)
    stop = asyncio.Event()
    async with (
        open_services(settings, redis_url, database_url) as new,
        asyncio.TaskGroup() as processes,
    ):
        moved = await read_rows(new)
        moved["history"] = {row for row in moved["history"] if row.action_type != "revoke"}
        assert moved == rows
        assert [await read_guesses(new, room) for room in rooms] == guesses
        room = Room(new, group.id)
        assert await room.post(await room.wrong(3), ANA, message_id=77) is Outcome.REPEATED
        assert await private_chat(new, MIRA).post("/today", MIRA) is Outcome.REJECTED
        assert await new.redis.zcard(redis_keys.PURGES)
        assert not await new.redis.exists(redis_keys.POLLING_LOCK)
        (played,) = await new.redis.keys("*:played:*")
        assert await new.redis.ttl(played) > 0

        for is_bot in (True, False):
            serving = serve_telegram(settings, redis_url, stop, is_bot=is_bot, is_worker=not is_bot)
            processes.create_task(serving)
        await group.wait_for("The rules")
        await group.wait_for("Commands")
        await group.wait_for(await room.wrong(2))
        await group.wait_for(await room.wrong(3))
        await group.send(group.owner, await room.secret())
        assert "4 guesses" in (await group.wait_for("cracked it")).text
        await paused_group.send(group.owner, "/resume")
        await paused_group.wait_for("Ben\u2069 cracked it")
        stop.set()

    async with open_home(tmp_path / HOME) as old:
        assert await read_rows(old) == rows, "the source data is unchanged"


@pytest.mark.usefixtures("backup")
async def test_live_backup_restores_into_a_cluster(
    codemojex: Run, tmp_path: Path, database_url: str
) -> None:
    with Cluster(tmp_path / "cluster") as cluster:
        assert (await codemojex("restore game.zip", REDIS_URL=cluster.url)).error == ""
        async with open_services(load_settings(), cluster.url, database_url) as services:
            assert await unsent(services) == []
            assert (await Room(services).round()).guess_count == 1


async def test_move_to_postgres_handles_nul_byte_in_chat_title(
    codemojex: Run, tmp_path: Path
) -> None:
    async with open_home(tmp_path / HOME) as services:
        await Room(services).post("/newgame")
        async with services.database.transaction() as sql:
            await sql.execute(sa.update(chats).values(title="a\0b"))
    await codemojex("backup game.zip", **EMBEDDED)
    assert (await codemojex("restore game.zip")).error == ""


def write_bad_files(backup: Path) -> None:
    content = backup.read_bytes()
    backup.with_name("cut.zip").write_bytes(content[:-100])
    backup.with_name("flipped.zip").write_bytes(content[:200] + bytes(20) + content[220:])
    with ZipFile(backup.with_name("newer.zip"), "w") as newer:
        newer.writestr("manifest.json", json.dumps({"version": "99.0.0"}))


async def test_bad_file_or_setting_is_rejected_before_anything_is_written(
    codemojex: Run, backup: Path, redis: Redis, database_url: str
) -> None:
    write_bad_files(backup)
    cases = [
        ("game.zip", {"TELEGRAM_TOKEN": "7:x"}, "is a backup of bot 4242"),
        ("missing.zip", {}, "check the path"),
        ("game.zip", {"CODEMOJEX_DATA_DIRECTORY": "data"}, "is not a setting"),
        ("cut.zip", {}, "check that it is a complete backup"),
        ("flipped.zip", {}, "check that it is a complete backup"),
        ("newer.zip", {}, "upgrade first"),
    ]
    for file, changes, advice in cases:
        assert advice in (await codemojex(f"restore {file}", **changes)).error, file
    assert await redis.dbsize() == 0
    assert await list_tables(database_url) == []
    assert not list(backup.parent.glob(".codemojex-*"))


@pytest.mark.parametrize(
    "option",
    [("appendonly", "no"), ("appendfsync", "everysec"), ("maxmemory-policy", "allkeys-lru")],
)
@pytest.mark.usefixtures("backup")
async def test_restore_rejects_a_redis_that_the_bot_would_reject(
    codemojex: Run, redis: Redis, database_url: str, option: tuple[str, str]
) -> None:
    done = await codemojex("restore game.zip", CODEMOJEX_REDIS_REPLICAS="1")
    assert "add replicas" in done.error
    await redis.config_set(*option)
    assert "CONFIG SET" in (await codemojex("restore game.zip")).error
    assert await redis.dbsize() == 0
    assert await list_tables(database_url) == []
    assert (await codemojex("restore game.zip", CODEMOJEX_REDIS_MAY_LOSE_GUESSES="true")).code == 0


async def test_only_an_unfinished_restore_is_overwritten(
    codemojex: Run, backup: Path, redis: Redis, postgres: PostgresServer
) -> None:
    await codemojex("migrate")
    await codemojex("rooms")  # creates Redis keys, but no game data
    assert (await codemojex("restore game.zip")).error == ""
    assert "point DATABASE_URL to an empty" in (await codemojex("restore game.zip")).error
    other_database = postgres.url(postgres.create_database())
    await redis.delete(redis_keys.INSTALLATION)
    await redis.hset("emq:{cm}:jobs", "job", "")  # a queued guess also counts as game data
    refused = await codemojex("restore game.zip", DATABASE_URL=other_database)
    assert "point REDIS_URL to an empty" in refused.error
    assert await list_tables(other_database) == []
    await redis.delete("emq:{cm}:jobs")

    await redis.set(redis_keys.RESTORE, "copying")  # the SQL rows are from another restore
    assert "point DATABASE_URL to an empty" in (await codemojex("restore game.zip")).error
    with open_backup(load_settings(), backup) as opened:
        await redis.set(redis_keys.RESTORE, opened.checksum)  # killed right after the commit
    assert "has not finished" in (await codemojex("worker")).error
    assert "already copied and verified all data" in (await codemojex("restore game.zip")).out
    assert not await redis.exists(redis_keys.RESTORE)


async def test_interrupted_restore_blocks_startup_until_it_is_rerun(
    codemojex: Run, backup: Path, redis: Redis, redis_url: str, database_url: str
) -> None:
    shutil.rmtree(backup.parent / HOME)
    await redis.config_set("maxmemory", 1)
    assert "run the same command again" in (await codemojex("restore game.zip")).error
    await redis.config_set("maxmemory", 0)
    assert await list_tables(database_url) == []
    assert "has not finished" in (await codemojex("up")).error
    assert (await codemojex("restore game.zip")).error == ""
    async with open_services(load_settings(), redis_url, database_url) as services:
        assert (await Room(services).round()).guess_count == 1


@pytest.mark.parametrize("lost_key", [redis_keys.RESTORE, "emq:{cm}:jobs"])
async def test_restore_commits_nothing_if_redis_loses_keys_meanwhile(
    backup: Path, redis_url: str, database_url: str, monkeypatch: pytest.MonkeyPatch, lost_key: str
) -> None:
    async def load_and_lose(redis: Redis, lines: Iterator[str]) -> None:
        await load_keys(redis, lines)
        await redis.delete(lost_key)

    monkeypatch.setattr(redis_dump, "load_keys", load_and_lose)
    urls = {"redis_url": SecretStr(redis_url), "database_url": SecretStr(database_url)}
    settings = load_settings().model_copy(update=urls)
    with open_backup(settings, backup) as opened, pytest.raises(ProgramError, match="lost data"):
        await _copy(settings, opened, opened.check_keys())
    assert await list_tables(database_url) == []


async def test_backup_fails_if_queues_are_in_an_external_redis(
    codemojex: Run, backup: Path
) -> None:
    shutil.rmtree(backup.parent / HOME / FOLDER)
    assert "set REDIS_URL" in (await codemojex("backup other.zip", **EMBEDDED)).error


async def test_startup_on_empty_external_servers_fails_if_embedded_data_exists(
    codemojex: Run, tmp_path: Path, redis: Redis, database_url: str
) -> None:
    async with open_home(tmp_path / HOME):
        pass
    for command in ("up", "bot", "worker"):
        done = await codemojex(command)
        assert done.code == 2
        assert "`codemojex restore game.zip`" in done.error
    assert await redis.dbsize() == 0
    assert await list_tables(database_url) == []


async def test_backup_of_each_setup_restores_into_the_next(
    codemojex: Run, tmp_path: Path, redis_url: str, database_url: str, postgres: PostgresServer
) -> None:
    async with open_home(tmp_path / HOME) as services:
        rooms = [Room(services, -1), Room(services, -2)]
        await leave_work_in_each_state(*rooms)
        await queue_updates(services, -1, 3)
        rows = await read_rows(services)
        guesses = [await read_guesses(services, room) for room in rooms]
    async with AsyncExitStack() as stack:
        cluster = stack.enter_context(Cluster(tmp_path / "cluster"))
        sentinels = await stack.enter_async_context(run_sentinels(tmp_path / "sentinels"))
        setups = [
            (redis_url, database_url),
            (cluster.url, f"sqlite:///{tmp_path}/own.sqlite"),
            ("", postgres.url(postgres.create_database())),
            (sentinels.url, ""),
            ("", f"sqlite:///{tmp_path}/other.sqlite"),
            ("", ""),
        ]
        setup = EMBEDDED
        for number, urls in enumerate(setups):
            assert (await codemojex(f"backup {number}.zip", **setup)).error == "", setup
            shutil.rmtree(tmp_path / HOME, ignore_errors=True)
            setup = dict(zip(EMBEDDED, urls, strict=True))
            assert (await codemojex(f"restore {number}.zip", **setup)).error == "", setup
    async with open_home(tmp_path / HOME) as services:
        moved = await read_rows(services)
        moved["history"] = {row for row in moved["history"] if row.action_type != "revoke"}
        assert moved == rows
        assert [await read_guesses(services, room) for room in rooms] == guesses
        assert await services.updates.count_jobs() == 3


async def test_backup_of_busy_external_servers_keeps_each_accepted_guess_once(
    codemojex: Run, tmp_path: Path, redis: Redis, redis_url: str, database_url: str
) -> None:
    await redis.mset({f"codemojex:filler:{number}": 1 for number in range(20_000)})  # a slow SCAN
    await redis.set("another program", "private")
    async with open_services(
        load_settings(), redis_url, database_url, is_migrating=True, roles="worker"
    ) as services:
        rooms = [Room(services, -number) for number in range(1, 31)]
        for room in rooms:
            await room.post("/newgame classic")
            await room.post(await room.wrong(), message_id=1_000)
        backup = asyncio.ensure_future(codemojex("backup game.zip"))
        for message_id, room in enumerate(cycle(rooms), 1_001):
            await room.post(await room.wrong(message_id), message_id=message_id)
            jobs = await claim(services, 1, lease_ms=1_000)
            await score_guesses(services, jobs)
            await services.guesses.queues[0].complete(jobs)
            if backup.done():
                break
    assert (await backup).error == ""
    assert (await codemojex("restore game.zip", **EMBEDDED)).error == ""
    async with open_home(tmp_path / HOME) as services:
        assert not await services.redis.exists("another program")
        assert await services.guesses.audit() == []
        assert await unsent(services) == []
        assert await services.guesses.count_jobs() == 0
        assert await services.redis.keys("emq:{cm}:g:*:pending") == []
        rows = await read_rows(services)
    assert {f"-{number}:1000" for number in range(1, 31)} <= {
        row.request_id for row in rows["guesses"]
    }
    assert sum(row.guess_count for row in rows["rounds"]) == len(rows["guesses"])


async def test_restore_makes_a_queue_that_changed_during_the_backup_consistent(
    codemojex: Run, tmp_path: Path
) -> None:
    async with open_home(tmp_path / HOME) as services:
        scored, unlisted, paused = (Room(services, -number) for number in (1, 2, 3))
        room_ids = []
        for room in (scored, unlisted, paused):
            await room.post("/newgame")
            await room.post(await room.wrong())
            room_ids.append((await room.round()).room_id)
        await paused.post("/pause")
        await Maintenance(services).restore_messages_and_limits()
        # As if each of these keys had been copied at a different moment.
        (job,) = await services.guesses.queues[0].inspector.browse(State.WAITING, room_ids[0])
        await services.redis.hdel("emq:{cm}:jobs", job.id)
        keys = ("ring", "served", "paused", f"g:{room_ids[1]}:pending")
        await services.redis.delete(*(f"emq:{{cm}}:{key}" for key in keys))
    await codemojex("backup game.zip", **EMBEDDED)
    shutil.rmtree(tmp_path / HOME)
    assert (await codemojex("restore game.zip", **EMBEDDED)).error == ""
    async with open_home(tmp_path / HOME) as services:
        scored = Room(services, -1)
        await scored.post(await scored.wrong(1))
        await score_all(services)
        counts = [(await Room(services, -number).round()).guess_count for number in (1, 2, 3)]
    assert counts == [1, 1, 0]


async def test_backup_of_postgres_with_pending_migrations_is_restored(
    codemojex: Run, tmp_path: Path, redis_url: str, database_url: str, postgres: PostgresServer
) -> None:
    async with connect_database(database_url) as database, open_transaction(database) as old:
        await old.run_sync(lambda sql: upgrade(_config(sql), "0012"))
        await old.exec_driver_sql("INSERT INTO installation VALUES (true, 'ours', 4242)")
    assert (await codemojex("backup game.zip")).error == ""
    other = {
        "REDIS_URL": f"{redis_url}?db=1",
        "DATABASE_URL": postgres.url(postgres.create_database()),
    }
    assert (await codemojex("restore game.zip", **other)).error == ""
    assert (await codemojex("restore game.zip", **EMBEDDED)).error == ""
    for url in (other["DATABASE_URL"], f"sqlite:///{tmp_path / HOME}/codemojex.sqlite"):
        async with connect_database(url) as database:
            assert await has_newest_schema(database)
            assert await read_installation(database) == Installation("ours", 4242)


async def test_failed_backup_leaves_no_file(
    codemojex: Run, backup: Path, redis: Redis, redis_url: str, database_url: str
) -> None:
    await codemojex("restore game.zip")
    cases = [
        ({"REDIS_URL": f"{redis_url}.missing"}, "cannot use Redis"),
        ({"DATABASE_URL": f"{database_url}_missing"}, "correct DATABASE_URL"),
        ({"REDIS_URL": f"{redis_url}?db=1"}, "prefix the command with `REDIS_URL=`"),
        ({"TELEGRAM_TOKEN": "7:x"}, "belongs to bot 4242"),
    ]
    for changes, advice in cases:
        assert advice in (await codemojex("backup new.zip", **changes)).error
    await redis.set(redis_keys.RESTORE, "copying")
    assert "has not finished" in (await codemojex("backup new.zip")).error
    assert [*backup.parent.glob("new.zip"), *backup.parent.glob(".codemojex-*")] == []


@pytest.mark.usefixtures("backup")
async def test_restored_postgres_has_the_same_indexes_and_constraints_as_a_new_one(
    codemojex: Run, database_url: str, postgres: PostgresServer
) -> None:
    query = sa.text(
        "SELECT indexdef FROM pg_indexes UNION "
        "SELECT conname || pg_get_constraintdef(oid) FROM pg_constraint"
    )
    new_url = postgres.url(postgres.create_database())
    await codemojex("migrate", DATABASE_URL=new_url)
    await codemojex("restore game.zip")
    schemas = []
    for url in (database_url, new_url):
        async with connect_database(url) as database, database.reading() as sql:
            schemas.append(set((await sql.execute(query)).scalars()))
    assert schemas[0] == schemas[1]
