"""``codemojex console`` prints a link that works."""

import asyncio
import time
from pathlib import Path
from subprocess import Popen

import pytest

from bot.web.console.access import Grant
from engine.service.core.context import Services
from testbed.http_client import open_http
from testbed.ports import is_listening, reserve_port
from testbed.waiting import TIMEOUT_S, wait_until
from tests.bot.cli import program
from tests.bot.running import HOME, RunBot, open_home
from tests.bot.web.console.client import SETTINGS, make_token, serve_console

pytestmark = pytest.mark.slow


async def test_polling_bot_serves_the_console_and_open_streams_do_not_delay_shutdown(
    program_server: Popen[str], run_bot: RunBot, tmp_path: Path
) -> None:
    port = reserve_port()
    address = f"http://127.0.0.1:{port}/console/"
    async with open_http(base_url=address) as client:
        async with run_bot(listen=f"127.0.0.1:{port}") as settings:
            environment = {"TELEGRAM_TOKEN": settings.token, "CODEMOJEX_LISTEN": f"0.0.0.0:{port}"}
            done = await program.run(program_server, tmp_path, environment, "console")
            token = done.out.strip().removeprefix(f"{address}enter#")
            await wait_until(lambda: is_listening(port), "the bot listens")
            await client.get("session", headers={"authorization": f"Bearer {token}"})
            stream = await client.send(client.build_request("GET", "rooms-stream"), stream=True)
            assert stream.status_code == 200
        await stream.aread()  # raises if the stream was cut off


async def test_console_link_uses_public_url_and_expires_after_one_day(
    program_server: Popen[str], tmp_path: Path
) -> None:
    environment = {"TELEGRAM_TOKEN": SETTINGS.token, "CODEMOJEX_PUBLIC_URL": "https://a.org/game/"}
    arguments = ("console", "--read-only", "--name", "Zoë")
    done = await program.run(program_server, tmp_path, environment, *arguments)
    token = done.out.strip().removeprefix("https://a.org/game/console/enter#")
    grant = Grant.from_token(SETTINGS.signing_key, token)
    assert (grant.name, grant.is_reader) == ("Zoë", True)
    assert grant.expires_s - time.time() == pytest.approx(86_400, abs=60)


async def test_missing_public_url_error_names_the_setting(
    program_server: Popen[str], tmp_path: Path
) -> None:
    done = await program.run(program_server, tmp_path, {"TELEGRAM_TOKEN": "1:test"}, "console")
    assert (done.code, done.out) == (2, "")
    assert "set CODEMOJEX_LISTEN" in done.error


async def test_revoke_invalidates_existing_links_sessions_and_streams_but_not_new_links(
    program_server: Popen[str],
    services: Services,
    redis_url: str,
    migrated_database_url: str,
    tmp_path: Path,
) -> None:
    environment = {"REDIS_URL": redis_url, "DATABASE_URL": migrated_database_url}
    leaked = {"authorization": f"Bearer {make_token()}"}
    async with serve_console(services) as address, open_http(base_url=address) as client:
        await client.get("session", headers=leaked)
        async with client.stream("GET", "rooms-stream") as stream:
            assert stream.status_code == 200
            done = await program.run(program_server, tmp_path, environment, "console", "--revoke")
            assert done.code == 0, done.error
            await asyncio.wait_for(stream.aread(), TIMEOUT_S)
        await services.redis.flushall()
        for path in ("session", "", "room", "dead", "history", "confirm", "room-stream"):
            assert (await client.get(path, headers=leaked)).status_code == 401, path
        assert (await client.post("run")).status_code == 401
        await client.get("session", headers={"authorization": f"Bearer {make_token()}"})
        assert (await client.get("")).status_code == 200


async def test_link_revoked_after_a_backup_stays_revoked_after_restoring_it(
    program_server: Popen[str], tmp_path: Path
) -> None:
    async def codemojex(*arguments: str) -> None:
        done = await program.run(program_server, tmp_path, {}, *arguments)
        assert done.code == 0, done.error

    leaked = make_token()
    async with open_home(tmp_path / HOME):
        await codemojex("backup", "game.zip")
        await codemojex("console", "--revoke")
    (tmp_path / HOME).rename(tmp_path / "newer")
    await codemojex("restore", "game.zip")
    async with open_home(tmp_path / HOME) as services:
        assert not await can_sign_in(services, leaked)
        assert await can_sign_in(services, make_token())


async def test_last_step_of_restoring_external_servers_revokes_links(
    program_server: Popen[str],
    services: Services,
    redis_url: str,
    migrated_database_url: str,
    tmp_path: Path,
) -> None:
    leaked = make_token()
    environment = {"REDIS_URL": redis_url, "DATABASE_URL": migrated_database_url}
    await program.run(program_server, tmp_path, environment, "renew-boards")
    assert not await can_sign_in(services, leaked)


async def can_sign_in(services: Services, token: str) -> bool:
    async with serve_console(services) as address, open_http(base_url=address) as client:
        response = await client.get("session", headers={"authorization": f"Bearer {token}"})
    return response.is_success
