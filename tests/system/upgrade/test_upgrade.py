"""This version can process work queued by earlier releases. See ``record.py``."""

import json
import time
from typing import Any, Final

import pytest
import sqlalchemy as sa
from packaging.version import Version
from pydantic import SecretStr

from bot.runtime.installation import WrongBotError, check_installation
from bot.settings import load_settings
from engine import redis_keys
from engine.game.messages import (
    AdminAction,
    BoardUpdate,
    GuessResult,
    HelpPage,
    Leaderboard,
    Message,
    NightChosen,
    NightOver,
    NightWinner,
    Profile,
    RoundOver,
    SealList,
    Winner,
)
from engine.game.model import NO_NAME, BoardMessage
from engine.service.core import cards
from engine.service.core.context import Services
from engine.service.core.directory import register_room
from engine.service.core.telemetry.heartbeat import read_processes, read_records
from engine.service.workers.delivery import DeliveryWorker
from engine.store.tables import chats, outbox_messages, rounds
from testbed.fake_telegram import FakeTelegram
from testbed.room import ANA, Room, SilentMessenger, score_all, unsent
from testbed.waiting import wait_until
from tests.bot.telegram.inbound.entry import handle_all, open_inbox
from tests.engine.service.deleting import finish_deletions, press_delete
from tests.support.tasks import running
from tests.system.upgrade.record import (
    CARD_DAY,
    HANDOVER_TG_CHAT_ID,
    PAUSED_TG_CHAT_ID,
    SAMPLES,
    SENT_MESSAGE_ID,
    TG_BOT_ID,
    leave_messages_and_a_paused_guess,
)

*_OLDER, _NEWEST = sorted((file.stem for file in SAMPLES.iterdir()), key=Version)
on_sqlite: Final = pytest.mark.parametrize("database_url", ["sqlite"], indirect=True)


@pytest.fixture(params=[*(pytest.param(it, marks=pytest.mark.slow) for it in _OLDER), _NEWEST])
def samples(request: pytest.FixtureRequest) -> dict[str, Any]:
    return json.loads((SAMPLES / f"{request.param}.json").read_text())


@pytest.mark.slow
async def test_unsent_messages_from_previous_release_are_readable(
    upgraded: Services, samples: dict[str, Any]
) -> None:
    rows = samples["rows"]["outbox_messages"]
    written = {row["id"]: json.loads(row["body"])["kind"] for row in rows}
    assert {message.id: message.content.kind for message in await unsent(upgraded)} == written
    assert await upgraded.messages.count_jobs() == len(written)
    room = Room(upgraded, PAUSED_TG_CHAT_ID)
    (reveal,) = await room.messages(RoundOver)
    (top,) = await room.messages(Leaderboard)
    assert reveal.week_leaders == top.all_time == (Winner(1, "Ana", 3),)


async def test_rules_reply_queued_with_a_commitment_is_readable(room: Room) -> None:
    """Up to 0.15.0, the rules included the commitment of the open round."""
    await room.post("/rules")
    body = '{"name":"rules","size":"normal","commitment":"318ee9","kind":"page"}'
    async with room.services.database.transaction() as sql:
        await sql.execute(sa.update(outbox_messages).values(body=body))
    assert await room.messages(HelpPage) == [HelpPage("rules", "normal")]


async def test_queued_work_drafts_and_pauses_survive_upgrade(
    upgraded: Services, samples: dict[str, Any], telegram: FakeTelegram
) -> None:
    room = Room(upgraded, samples["comments"]["tg_chat_id"])
    async with open_inbox(upgraded, telegram) as inbox:
        await handle_all(upgraded, inbox)
    assert await score_all(upgraded) == 2
    assert (await room.messages(Profile))[-1].name == "Mira"
    reveal = (await room.messages(RoundOver))[-1]
    assert (reveal.winner, reveal.guesses) == ("Mira", 2)
    assert reveal.channel_post_id == samples["comments"]["post_id"]

    paused = Room(upgraded, PAUSED_TG_CHAT_ID)
    assert (await paused.round()).guess_count == 0
    await paused.post("/resume", message_id=1_000)
    await score_all(upgraded)
    assert (await paused.round()).guess_count == 1


_NIGHT: Final = (
    "UPDATE rounds SET is_game_night = true, minutes = 60, remaining_ms = 3540000, "  # noqa: S608
    f"opened_ms = {time.time_ns() // 1_000_000 - 3_600_000} WHERE deadline_ms IS NULL"
)
_STOPPED: Final = "UPDATE rounds SET stopper_id = winner_id"


@pytest.mark.slow
@pytest.mark.parametrize("samples", ["0.24.0"], indirect=True)
@pytest.mark.parametrize("changes", [[_NIGHT, _STOPPED]], ids=["night"])
async def test_upgrade_continues_a_game_night_and_starts_no_reminder(upgraded: Services) -> None:
    async with upgraded.database.reading() as sql:
        hours = await sql.execute(sa.select(chats.c.is_private, chats.c.digest_hour))
        stopper_ids = await sql.execute(sa.select(rounds.c.stopper_id))
        assert set(map(tuple, hours)) == {(False, 9), (True, None)}
        assert set(stopper_ids.scalars()) == {None}
    room = Room(upgraded, PAUSED_TG_CHAT_ID)
    await room.post("/resume", message_id=1_000)
    await room.post(await room.secret(), message_id=1_001)
    await score_all(upgraded)
    assert (await room.messages(RoundOver))[-1].tonight.table == (NightWinner(1, "Ana", 1),)


@pytest.mark.slow
@on_sqlite
@pytest.mark.parametrize("samples", ["0.25.0"], indirect=True)
async def test_unsent_night_messages_keep_their_table_and_date(upgraded: Services) -> None:
    room = Room(upgraded, PAUSED_TG_CHAT_ID)
    (chosen,) = await room.messages(NightChosen)
    (over,) = await room.messages(NightOver)
    assert chosen.next_night == over.next_night is not None
    assert over.tonight.table == (NightWinner(1, "Ben", 2),)


@pytest.mark.slow
@on_sqlite
async def test_optional_message_fields_keep_their_values(upgraded: Services) -> None:
    """A field that is read under the wrong name would silently get its default."""
    room = Room(upgraded, PAUSED_TG_CHAT_ID)
    (result,) = await room.messages(GuessResult)
    (round_over,) = await room.messages(RoundOver)
    (seal_list,) = await room.messages(SealList)
    assert result.round_id == round_over.round_id
    assert len(seal_list.seals[0].emoji_ids) == 4
    assert any(update.updates_keyboard for update in await room.messages(BoardUpdate))


@pytest.mark.slow
async def test_deleteme_removes_the_name_from_old_outbox_rows(upgraded: Services) -> None:
    room = Room(upgraded, PAUSED_TG_CHAT_ID)
    await press_delete(room, ANA)
    await finish_deletions(upgraded)
    async with upgraded.database.reading() as sql:
        bodies = "".join((await sql.execute(sa.select(outbox_messages.c.body))).scalars())
    assert '"Ana"' not in bodies
    assert '"Ben"' in bodies
    assert (await room.messages(RoundOver))[0].winner == NO_NAME
    assert (await room.messages(AdminAction))[0].name == NO_NAME


@pytest.mark.slow
@on_sqlite
async def test_old_installation_record_still_identifies_the_bot(upgraded: Services) -> None:
    assert await upgraded.redis.exists(redis_keys.INSTALLATION)
    settings = load_settings().model_copy(update={"telegram_token": SecretStr("9:token")})
    with pytest.raises(WrongBotError, match=f"bot {TG_BOT_ID}"):
        await check_installation(settings, upgraded.database, upgraded.redis)


@pytest.mark.slow
@on_sqlite
async def test_old_heartbeat_reports_its_scored_guesses(upgraded: Services) -> None:
    written_ms = min(record.written_ms for record in await read_records(upgraded.redis))
    processes = await read_processes(upgraded.redis, written_ms)
    assert processes.scored.total() == 3


@pytest.mark.slow
@on_sqlite
async def test_old_delivery_handover_records_the_board(upgraded: Services) -> None:
    room = Room(upgraded, HANDOVER_TG_CHAT_ID)
    board = BoardMessage(SENT_MESSAGE_ID, (await room.round()).id)

    async def is_recorded() -> bool:
        return (await register_room(upgraded, room.location)).board == board

    async with running(DeliveryWorker(upgraded, SilentMessenger(), lease_ms=30_000).run):
        await wait_until(is_recorded, "the board is recorded")


@pytest.mark.slow
@on_sqlite
async def test_old_results_card_is_still_due_for_an_edit(upgraded: Services) -> None:
    room = await register_room(upgraded, Room(upgraded, HANDOVER_TG_CHAT_ID).location)
    card = await cards.find_card(upgraded, room.chat_id, CARD_DAY)
    assert card == cards.Card(HANDOVER_TG_CHAT_ID, SENT_MESSAGE_ID, is_digest=True)
    stale = [await cards.take_stale(upgraded) for _ in range(2)]
    assert cards.StaleCard(room.chat_id, CARD_DAY) in stale


async def test_upgrade_sample_recorder_covers_every_message_type(services: Services) -> None:
    await leave_messages_and_a_paused_guess(services)
    kinds = {message.content.kind for message in await unsent(services)}
    assert kinds == set(Message.classes_by_kind), "send each new kind of message in record.py"
