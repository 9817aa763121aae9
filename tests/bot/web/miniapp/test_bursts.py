"""Mini App requests that create players or rounds share the command slots with chat commands."""

import asyncio
from collections.abc import AsyncIterator

import httpx
import pytest_asyncio

from engine.service.core.context import Services
from engine.service.core.directory import read_player
from testbed.http_client import open_http
from testbed.room import ANA, Room
from testbed.waiting import wait_until
from tests.bot.web.miniapp.serving import serve_local_miniapp
from tests.support.command_slots import occupy_slots


@pytest_asyncio.fixture(loop_scope="session")
async def http(services: Services) -> AsyncIterator[httpx.AsyncClient]:
    async with (
        serve_local_miniapp(services, Room(services).location, ANA) as url,
        open_http(base_url=url, headers={"authorization": "tma"}) as client,
    ):
        yield client


async def launch(http: httpx.AsyncClient, start: str) -> int:
    async with http.stream("POST", "page/stream", params={"start": start}) as stream:
        return stream.status_code


async def test_only_daily_puzzle_launch_waits_for_private_command_slots(
    services: Services, http: httpx.AsyncClient
) -> None:
    waiting = services.command_slots._chat_locks
    async with occupy_slots(services, is_private=True):
        launching = asyncio.create_task(launch(http, "today"))
        await wait_until(lambda: ANA.tg_user_id in waiting, "it waits")
        assert await read_player(services, ANA.tg_user_id) is None
        assert await launch(http, "group") == 200
    assert await launching == 200


async def test_launch_is_skipped_if_client_has_disconnected(
    services: Services, http: httpx.AsyncClient
) -> None:
    waiting = services.command_slots._chat_locks
    async with occupy_slots(services, is_private=True):
        launching = asyncio.create_task(launch(http, "today"))
        await wait_until(lambda: ANA.tg_user_id in waiting, "it waits")
        launching.cancel()
        await asyncio.wait([launching])
        await http.get("")  # after this round trip, the server has seen the disconnect
    async with services.command_slots.acquire(ANA.tg_user_id):
        assert await read_player(services, ANA.tg_user_id) is None
