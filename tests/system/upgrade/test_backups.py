"""The backups that earlier releases really wrote are restored whole. See ``record_backup.py``."""

from pathlib import Path
from subprocess import Popen
from typing import Final

import pytest
import sqlalchemy as sa

from bot.composition.services import open_services
from bot.settings import load_settings
from engine.game.messages import Leaderboard, Winner
from engine.service.operators.actions import set_global_pause
from engine.store.tables import chats
from testbed.room import OLGA, Room, score_all
from tests.bot.cli.program import run
from tests.bot.running import HOME
from tests.system.upgrade.record_backup import BACKUPS, CEILING, TIME_ZONE, WINNER, play

pytestmark = pytest.mark.slow

VERSIONS: Final = sorted(file.stem for file in BACKUPS.glob("*.zip"))
TAKEN_WHILE_RUNNING: Final = "0.5.0"
"""That release could not back up a stopped bot, so its restore scores the queued guess."""


async def check_game(redis_url: str, database_url: str, queued_count: int) -> None:
    async with open_services(load_settings(), redis_url, database_url) as services:
        async with services.database.reading() as sql:
            chat = (await sql.execute(sa.select(chats))).one()
        assert chat.time_zone == TIME_ZONE
        room = Room(services, chat.tg_chat_id)
        await room.post("/top", message_id=1_000)
        (top,) = await room.messages(Leaderboard)
        assert top.all_time == (Winner(1, WINNER.name, 3),)

        room_id = (await room.round()).room_id
        assert await services.redis.zscore("emq:{cm}:glimit", room_id) == CEILING
        assert await services.guesses.audit() == []
        assert await score_all(services) == 0
        assert await set_global_pause(services, OLGA, is_paused=False)
        assert await score_all(services) == queued_count
        round_ = await room.round()
        assert (round_.number, round_.guess_count) == (2, 1)


@pytest.fixture
def servers(redis_url: str, database_url: str) -> dict[str, str]:
    return {
        "REDIS_URL": redis_url,
        "DATABASE_URL": database_url,
        "CODEMOJEX_REDIS_MAY_LOSE_GUESSES": "true",
    }


@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize(
    "database_url", ["sqlite", pytest.param("postgres", marks=pytest.mark.slow)], indirect=True
)
async def test_released_backup_keeps_its_stars_settings_limits_and_queued_guess(
    program_server: Popen[str], tmp_path: Path, servers: dict[str, str], version: str
) -> None:
    done = await run(program_server, tmp_path, servers, "restore", str(BACKUPS / f"{version}.zip"))
    assert (done.code, done.error) == (0, "")
    queued_count = 0 if version == TAKEN_WHILE_RUNNING else 1
    await check_game(servers["REDIS_URL"], servers["DATABASE_URL"], queued_count)


@pytest.mark.parametrize("database_url", ["sqlite"], indirect=True)
async def test_next_recorded_backup_holds_the_same_game(
    program_server: Popen[str], tmp_path: Path, servers: dict[str, str]
) -> None:
    await play(tmp_path)
    await run(program_server, tmp_path, {}, "backup", "game.zip")
    (tmp_path / HOME).rename(tmp_path / "lost")
    assert (await run(program_server, tmp_path, servers, "restore", "game.zip")).error == ""
    await check_game(servers["REDIS_URL"], servers["DATABASE_URL"], queued_count=1)
