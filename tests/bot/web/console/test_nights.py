"""Operators see a running or planned game night."""

import json
from dataclasses import asdict

from httpx import AsyncClient

from engine.game.operations import RoomFilter
from engine.game.settings import Setting
from engine.service.core.context import Services
from engine.service.operators.overview import read_overview
from testbed.room import BEN, Room
from tests.bot.web.console.client import read
from tests.engine.service.nights.playing import NIGHTLY, win
from tests.support.databases import on_both


@on_both
async def test_pages_and_json_show_the_night_of_its_own_topic_only(
    services: Services, client: AsyncClient
) -> None:
    playing, planning, other = (Room(services, thread_id=n, has_topics=True) for n in (7, 8, 9))
    await planning.choose(Setting.NIGHT, NIGHTLY)
    await playing.post("/gamenight")
    await win(playing, BEN)
    for room in (planning, other):
        await room.post("/newgame")

    overview = json.loads(json.dumps(asdict(await read_overview(services, RoomFilter(), 9))))
    first, second, third = sorted(overview["rooms"], key=lambda room: room["thread_id"])
    assert [row["name"] for row in first["night"]["table"]] == ["Ben"]
    assert second["next_night_ms"] > services.clock.calendar_ms()
    assert first["next_night_ms"] is second["night"] is None
    assert third["next_night_ms"] is third["night"] is None

    assert (await read(client, "")).count("game night until") == 1
    assert "game night until" in await read(client, "room", room=first["id"])
    assert "game night at" in await read(client, "room", room=second["id"])
    assert "game night" in await read(client, "confirm", verb="pause", room=first["id"])
    assert "game night" in await read(client, "confirm", verb="pause", room=second["id"])
    assert "game night" not in await read(client, "confirm", verb="pause", room=third["id"])
