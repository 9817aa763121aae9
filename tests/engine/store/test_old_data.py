"""The migrations keep the data of older versions."""

import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest
from alembic import command
from sqlalchemy import text

from bot.composition.services import open_services
from bot.settings import load_settings
from bot.texts.render import Renderer
from engine.game.clues import Clues
from engine.ids import MessageId, PlayerId, RoomId
from engine.service.admin.languages import read_chosen_languages
from engine.service.core.context import Services
from engine.store import rooms
from engine.store.database import Database
from engine.store.leaderboards import ALL_TIME, list_winners, read_wins
from migrations.run import _config, open_transaction
from testbed.room import Room, unsent

_GROUP = """
INSERT INTO chats (id, chat_ref, is_private, title, is_unreachable)
VALUES ('CHT00000000001', -1001, false, '', false);
INSERT INTO rooms (id, chat, thread, paused_by_chat, paused_by_operator, board_sent_ms)
VALUES ('ROM00000000001', 'CHT00000000001', 0, false, false, 0)
"""
_OPEN_ROUND = """
INSERT INTO players (id, account_ref, name) VALUES ('PLR00000000001', 1, 'Ana');
INSERT INTO rounds (
    id, room, number, size, theme, keyboard, secret, nonce, commitment, opened_ms, minutes,
    remaining_ms, is_ended_early, best_points, guess_count, hints, stuck_guesses
) VALUES (
    'RND00000000001', 'ROM00000000001', 1, 'easy', 'fruits',
    '0000 0100 0200 0300 0400 0500 0600 0700', '0000 0100 0200 0300', 'nonce', 'seal', 0, 1,
    0, false, 200, 3, '0700', 1
);
INSERT INTO guesses (job, round, player, codes, points, seq, is_counted, is_probe, source)
SELECT column1, 'RND00000000001', 'PLR00000000001', column2, column3, 1, true, column4, column1
FROM (VALUES
    ('JOB00000000001', '0000 0100 0400 0500', 200, false),
    ('JOB00000000002', '0000 0400 0500 0600', 100, false),
    ('JOB00000000003', '0400 0400 0500 0500', 0, true)
) AS old;
INSERT INTO outbox (id, chat, thread, body, created_ms)
VALUES ('MSG00000000001', 'CHT00000000001', 0, '{"emoji":"x","kind":"hint"}', 0)
"""
_LANGUAGES_AND_WINS = """
UPDATE chats SET language = 'ar';
INSERT INTO chats (id, chat_ref, is_private, title, is_unreachable, language)
VALUES ('CHT00000000002', 1, true, '', false, 'en'), ('CHT00000000003', 2, true, '', false, 'es');
INSERT INTO players (id, account_ref, name, language)
VALUES ('PLR00000000001', 1, 'Ana', 'ru'), ('PLR00000000002', 2, 'Ben', NULL);
INSERT INTO player_records (player, room, played, won, in_a_row)
VALUES ('PLR00000000001', 'ROM00000000001', 9, 7, 0);
INSERT INTO leaderboards (player, room, week, wins)
VALUES ('PLR00000000001', 'ROM00000000001', 0, 4)
"""
_TOPIC_LEADERBOARDS = """
INSERT INTO chats (id, chat_ref, is_private, title, is_unreachable)
VALUES ('other', -1002, false, '', false);
INSERT INTO rooms (id, chat, thread, paused_by_chat, paused_by_operator, board_sent_ms)
VALUES ('topic', 'CHT00000000001', 7, false, false, 0), ('elsewhere', 'other', 7, false, false, 0);
INSERT INTO players (id, account_ref, name) VALUES ('ana', 1, 'Ana'), ('ben', 2, 'Ben');
INSERT INTO leaderboards (player, room, week, wins, stars) VALUES
    ('ana', 'ROM00000000001', -1, 3, 6), ('ana', 'topic', -1, 1, 3),
    ('ana', 'ROM00000000001', 0, 2, 6), ('ana', 'topic', 0, 3, 11), ('ana', 'topic', 2970, 3, 11),
    ('ben', 'topic', 0, 1, 5), ('ana', 'elsewhere', 0, 1, 2)
"""
_MESSAGE = """
INSERT INTO outbox (id, chat, thread, body, created_ms) VALUES ('{}', 'CHT00000000001', 0, '{}', 0)
"""
_VOTE = {"round": "RND00000000001", "missing": 1, "name": "Ben", "kind": "end_vote"}
_REVEAL = {
    "reason": "cracked",
    "winner": "end_vote",  # a player name that looks like a message kind
    "secret": ["🍎", "🍐", "🍊", "🍋"],
    "codes": ["0000", "0100", "0200", "0300"],
    "nonce": "nonce",
    "commitment": "seal",
    "guesses": 9,
    "duration_ms": 240_000,
    "players": [],
    "next_size": "normal",
    "records": ["fastest"],
    "days": 3,
    "player_count": 2,
    "round": "RND00000000001",
    "contributions": [{"player": "PLR00000000001", "name": "Ben", "percent": 100}],
    "kind": "round_over",
}


@asynccontextmanager
async def open_upgraded(
    redis_url: str, database_url: str, *scripts: str, revision: str = "20261228_installation"
) -> AsyncIterator[Services]:
    """Add a group to an old schema, run the SQL ``scripts`` there, and then migrate."""
    database = Database(database_url)
    async with open_transaction(database) as old:
        await old.run_sync(lambda sql: command.upgrade(_config(sql), revision))
        for statement in ";".join([_GROUP, *scripts]).split(";"):
            await old.exec_driver_sql(statement)
    await database.close()
    async with open_services(load_settings(), redis_url, database_url, is_migrating=True) as opened:
        yield opened


@pytest.mark.slow
async def test_migration_preserves_best_guess_and_clues_of_open_round(
    redis_url: str, database_url: str
) -> None:
    async with open_upgraded(redis_url, database_url, _OPEN_ROUND) as services:
        best = ("0000", "0100", "0400", "0500")
        ruled_out = frozenset({"0400", "0500", "0700"})
        assert (await Room(services).round()).clues == Clues(best, 1, (), ruled_out)
        async with services.database.reading() as sql:
            body = (await sql.execute(text("SELECT body FROM outbox_messages"))).scalar_one()
        assert "board_update" in body


@pytest.mark.slow
async def test_migration_keeps_unsent_round_over_message_and_drops_votes(
    redis_url: str, database_url: str
) -> None:
    bodies = {
        MessageId("MSG00000000001"): json.dumps(_VOTE, separators=(",", ":")),
        MessageId("MSG00000000002"): json.dumps(_VOTE),
        MessageId("MSG00000000003"): json.dumps(_REVEAL),
    }
    inserts = [_MESSAGE.format(*message) for message in bodies.items()]
    async with open_upgraded(redis_url, database_url, *inserts) as services:
        (reveal,) = await unsent(services)
    assert "cracked it!" in Renderer().render(reveal.content)


async def test_migration_preserves_player_visible_data(redis_url: str, database_url: str) -> None:
    async with open_upgraded(redis_url, database_url, _LANGUAGES_AND_WINS) as services:
        assert await read_chosen_languages(services, [1, 2]) == ["ru", None]
        async with services.database.reading() as sql:
            room = await rooms.get(sql, RoomId("ROM00000000001"))
            assert await read_wins(sql, room.chat_id, PlayerId("PLR00000000001")) == 7
            (leader,) = await list_winners(sql, room.chat_id, ALL_TIME, requester_id=None)
            assert leader.stars == 12
            assert room.channel_post_id is None


@pytest.mark.slow
async def test_migration_merges_topic_leaderboards(redis_url: str, database_url: str) -> None:
    upgrade = open_upgraded(redis_url, database_url, _TOPIC_LEADERBOARDS, revision="0012")
    async with upgrade as services, services.database.reading() as sql:
        rows = await sql.execute(
            text("SELECT player_id, chat_id, week, wins, stars FROM leaderboards")
        )
        assert set(map(tuple, rows)) == {
            ("ana", "CHT00000000001", -1, 4, 9),
            ("ana", "CHT00000000001", 0, 5, 17),
            ("ana", "CHT00000000001", 2970, 3, 11),
            ("ben", "CHT00000000001", 0, 1, 5),
            ("ana", "other", 0, 1, 2),
        }


@pytest.mark.slow
async def test_migration_preserves_membership_expiry(redis_url: str, database_url: str) -> None:
    member = """
    INSERT INTO players (id, account_ref, name) VALUES ('ana', 1, 'Ana');
    INSERT INTO daily_members VALUES ('CHT00000000001', 'ana', 'ROM00000000001', 123)
    """
    upgrade = open_upgraded(redis_url, database_url, member, revision="0012")
    async with upgrade as services, services.database.reading() as sql:
        assert (await sql.execute(text("SELECT renewed_ms FROM daily_members"))).scalar() == 123


@pytest.mark.slow
@pytest.mark.parametrize("zone", ["UTC", "Asia/Tokyo"])
async def test_migration_marks_time_zone_as_unset_only_for_utc_groups(
    redis_url: str, database_url: str, zone: str
) -> None:
    script = f"UPDATE chats SET time_zone = '{zone}'"  # noqa: S608 - a constant
    upgrade = open_upgraded(redis_url, database_url, script, revision="0012")
    async with upgrade as services, services.database.reading() as sql:
        room = await rooms.get(sql, RoomId("ROM00000000001"))
    assert room.is_zone_chosen is (zone != "UTC")


@pytest.mark.slow
async def test_migration_makes_titles_searchable_and_names_unknown_groups(
    database_url: str,
) -> None:
    database = Database(database_url)
    async with open_transaction(database) as old:
        await old.run_sync(lambda sql: command.upgrade(_config(sql), "0020"))
        await old.exec_driver_sql(
            "INSERT INTO chats (id, tg_chat_id, is_private, title, is_unreachable, is_blocked) "
            "VALUES ('a', -1, false, 'Cœur', false, false), ('b', 2, true, '', false, false), "
            "('c', -3, false, 'unknown group', true, true)"
        )
        await old.run_sync(lambda sql: command.upgrade(_config(sql), "head"))
        rows = await old.execute(text("SELECT title, search_key FROM chats ORDER BY id"))
        assert list(rows) == [("Cœur", "cœur coeur"), ("", ""), ("unknown group -3",) * 2]
    await database.close()


@pytest.mark.slow
async def test_migration_rebuilds_search_keys(database_url: str) -> None:
    database = Database(database_url)
    async with open_transaction(database) as old:
        await old.run_sync(lambda sql: command.upgrade(_config(sql), "0021"))
        await old.exec_driver_sql(
            "INSERT INTO chats (id, tg_chat_id, is_private, title, is_unreachable, search_key) "
            "VALUES ('a', -1, false, 'Чай', false, 'чаи chai'), ('b', 2, true, '', false, '')"
        )
        await old.run_sync(lambda sql: command.upgrade(_config(sql), "head"))
        keys = await old.scalars(text("SELECT search_key FROM chats ORDER BY id"))
        assert list(keys) == ["чаи chai chay", ""]
    await database.close()
