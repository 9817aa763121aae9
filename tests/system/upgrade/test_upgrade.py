"""This version reads what the last release left waiting. ``record.py`` describes the samples."""

import json
from collections.abc import AsyncIterator
from typing import Any, Final

import pytest
import sqlalchemy as sa
from alembic import command

from bot.runtime.startup import open_services
from bot.settings import load_settings
from engine.game.messages import Leaderboard, Message, Profile, RoundOver, Winner
from engine.service.core.context import Services
from engine.store.database import Database
from engine.store.tables import outbox
from migrations.run import _config, open_transaction
from testbed.fake_telegram import FakeTelegram
from testbed.room import Room, score_all, unsent
from tests.bot.telegram.inbound.entry import handle_all, open_inbox
from tests.system.upgrade.record import PAUSED_CHAT, SAMPLES, leave_messages_and_a_paused_guess

_SAMPLES: Final = json.loads(SAMPLES.read_text())


def _restore_rows(sql: sa.Connection) -> None:
    command.upgrade(_config(sql), _SAMPLES["revision"])
    metadata = sa.MetaData()
    for name, rows in _SAMPLES["rows"].items():
        if rows:
            sql.execute(sa.Table(name, metadata, autoload_with=sql).insert(), rows)


@pytest.fixture
async def upgraded(redis: Any, redis_url: str, database_url: str) -> AsyncIterator[Services]:
    database = Database(database_url)
    async with open_transaction(database) as old:
        await old.run_sync(_restore_rows)
    await database.close()
    for words in _SAMPLES["redis"]:
        await redis.execute_command(*words)
    settings = load_settings()
    async with open_services(settings, redis_url, database_url, is_migrating=True) as services:
        yield services


@pytest.mark.parametrize("no_post", ["null", "0"])
async def test_each_kind_of_unsent_message_is_read(upgraded: Services, no_post: str) -> None:
    body = sa.func.replace(outbox.c.body, '"commented_post":null', f'"commented_post":{no_post}')
    async with upgraded.database.transaction() as sql:
        await sql.execute(sa.update(outbox).values(body=body))
    written = {row["id"]: json.loads(row["body"])["kind"] for row in _SAMPLES["rows"]["outbox"]}
    assert {message.id: message.content.kind for message in await unsent(upgraded)} == written
    assert await upgraded.messages.count_jobs() == len(written)
    room = Room(upgraded, PAUSED_CHAT)
    (reveal,) = await room.messages(RoundOver)
    (top,) = await room.messages(Leaderboard)
    assert reveal.week_leaders == top.all_time == (Winner(1, "Ana", 3),)


async def test_updates_guesses_and_a_draft_finish_a_round_and_a_pause_still_holds(
    upgraded: Services, telegram: FakeTelegram
) -> None:
    room = Room(upgraded, _SAMPLES["comments"]["chat_ref"])
    async with open_inbox(upgraded, telegram) as inbox:
        await handle_all(upgraded, inbox)
    assert await score_all(upgraded) == 2
    assert (await room.messages(Profile))[-1].name == "Mira"
    reveal = (await room.messages(RoundOver))[-1]
    assert (reveal.winner, reveal.guesses) == ("Mira", 2)
    assert reveal.commented_post == _SAMPLES["comments"]["post"]

    paused = Room(upgraded, PAUSED_CHAT)
    assert (await paused.round()).guess_count == 0
    await paused.post("/resume", message_id=1_000)
    await score_all(upgraded)
    assert (await paused.round()).guess_count == 1


async def test_next_samples_will_have_each_kind_of_message(services: Services) -> None:
    await leave_messages_and_a_paused_guess(services)
    kinds = {message.content.kind for message in await unsent(services)}
    assert kinds == set(Message.classes_by_kind), "send each new kind of message in record.py"
