"""A game night that is running on 0.25.0 continues after the upgrade."""

import json
import time
from collections.abc import Callable
from typing import Any, Final

import pytest

from engine.game.messages import BoardUpdate, NightCall, NightChosen, NightOver
from engine.game.settings import Setting
from engine.service.core.context import Services
from engine.service.core.directory import register_room
from engine.service.play.nights.views import read_call
from engine.store import leaderboards
from testbed.room import ANA, BEN, Room, unsent
from tests.engine.service.nights.playing import NIGHTLY, finish_night, list_table, run_nights, win
from tests.system.upgrade.record import PAUSED_TG_CHAT_ID, SAMPLES

pytestmark = pytest.mark.slow

MINUTE_MS: Final = 60_000
LEFT_MS: Final = 40 * MINUTE_MS


@pytest.fixture
def samples(request: pytest.FixtureRequest) -> dict[str, Any]:
    """Ana has won the first round of a night that has 40 minutes left, in the requested state."""
    samples = json.loads((SAMPLES / "0.25.0.json").read_text())
    rows = samples["rows"]
    samples["redis"] = rows["outbox_messages"] = []
    first, _daily, second, *_ = rows["rounds"]
    (room,) = [each for each in rows["rooms"] if each["id"] == first["room_id"]]
    now_ms = time.time_ns() // 1_000_000
    minutes_ago = {"paused": 300, "abandoned": 1_000}.get(request.param.split()[0], 20)
    is_paused = minutes_ago > 20
    opened_ms = now_ms - minutes_ago * MINUTE_MS
    room["paused_by_chat"] = is_paused
    night = {"is_game_night": True, "night_id": first["id"], "night_ms": 60 * MINUTE_MS}
    first |= night | {"opened_ms": opened_ms, "ended_ms": opened_ms + 1}
    second |= night | {"opened_ms": opened_ms, "minutes": 60, "remaining_ms": LEFT_MS}
    second["deadline_ms"] = None if is_paused else now_ms + LEFT_MS
    if request.param == "unsent call":
        body = '{"is_new":false,"opens_game_night":true,"kind":"board_update"}'
        message = {"id": "NOT0000000000A", "chat_id": room["chat_id"], "thread_id": 0, "body": body}
        rows["outbox_messages"] = [message | {"created_ms": now_ms}]
    if request.param.endswith("break"):
        rows["rounds"].remove(second)
        due_ms = opened_ms + 20 * MINUTE_MS
        break_ = {"room_id": room["id"], "night_id": first["id"], "due_ms": due_ms}
        break_ |= {"night_ends_ms": due_ms + LEFT_MS, "paused_ms": due_ms if is_paused else None}
        rows["breaks"] = [break_]
    return samples


@pytest.fixture
def changes() -> list[str]:
    return [
        "UPDATE chats SET digest_hour = 9 WHERE is_private",
        "UPDATE chats SET is_zone_chosen = true, time_zone = 'Asia/Tokyo' WHERE NOT is_private",
    ]


@pytest.fixture
def services(upgraded: Services) -> Services:
    return upgraded


@pytest.mark.parametrize(
    "samples", ["round", "break", "paused round", "paused break"], indirect=True
)
async def test_night_goes_on_and_the_next_one_calls_its_players(
    services: Services, pass_time: Callable[[int], None]
) -> None:
    room = Room(services, PAUSED_TG_CHAT_ID)
    room._message_ids = iter(range(1_000, 2_000))
    await room.post("/resume@codemojex_bot")
    assert await run_nights(room)
    assert (await room.board()).remaining_ms == pytest.approx(LEFT_MS, abs=MINUTE_MS)
    assert list_table((await win(room, BEN)).tonight) == [(1, "Ana", 1), (1, "Ben", 1)]
    assert not await room.messages(NightCall | NightOver)
    pass_time(LEFT_MS + MINUTE_MS)
    assert (await finish_night(room)).player_count == 2

    await room.choose(Setting.NIGHT, NIGHTLY)
    (chosen,) = await room.messages(NightChosen)
    pass_time(chosen.next_night.next_ms - services.clock.calendar_ms())
    assert await run_nights(room)
    _, called = await read_call(services, await register_room(services, room.location))
    assert set(called) == {ANA, BEN}


@pytest.mark.parametrize("samples", ["unsent call"], indirect=True)
async def test_unsent_first_board_is_preceded_by_its_call(services: Services) -> None:
    messages = sorted(await unsent(services), key=lambda message: message.created_ms)
    expected = [NightCall(is_playing=False), BoardUpdate(opens_game_night=True)]
    assert [message.content for message in messages] == expected


@pytest.mark.parametrize("samples", ["abandoned round", "abandoned break"], indirect=True)
async def test_night_that_was_paused_long_ago_ends_without_a_word(
    services: Services, pass_time: Callable[[int], None]
) -> None:
    room = Room(services, PAUSED_TG_CHAT_ID)
    pass_time(LEFT_MS + MINUTE_MS)
    for _ in range(2):
        await run_nights(room)
    assert not await room.messages(NightOver)


@pytest.mark.parametrize("samples", ["round"], indirect=True)
async def test_reminder_keeps_its_zone_when_a_group_changes_its_own(services: Services) -> None:
    await Room(services, PAUSED_TG_CHAT_ID).choose(Setting.ZONE, "Europe/Lisbon")
    private = await register_room(
        services, Room(services, BEN.tg_user_id, is_private=True).location
    )
    async with services.database.reading() as sql:
        assert await leaderboards.read_time_zone(sql, private.chat_id) == "Asia/Tokyo"
