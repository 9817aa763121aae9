"""The upgrade of the languages and wins of version 0.1."""

from alembic import command
from sqlalchemy import text

from bot.runtime.startup import open_services
from bot.settings import load_settings
from engine.ids import PlayerId, RoomId
from engine.service.admin.languages import read_chosen_languages
from engine.store import rooms
from engine.store.database import Database
from engine.store.records import ALL_TIME, list_winners, read_wins
from migrations.run import _config, open_transaction

_OLD_DATA = """
INSERT INTO chats (id, chat_ref, is_private, title, is_unreachable, language) VALUES
    ('CHT00000000001', 1, true, '', false, 'en'),
    ('CHT00000000002', 2, true, '', false, 'es'),
    ('CHT00000000003', -1001, false, '', false, 'ar');
INSERT INTO players (id, account_ref, name, language)
VALUES ('PLR00000000001', 1, 'Ana', 'ru'), ('PLR00000000002', 2, 'Ben', NULL);
INSERT INTO rooms (id, chat, thread, paused_by_chat, paused_by_operator, board_sent_ms)
VALUES ('ROM00000000003', 'CHT00000000003', 0, false, false, 0);
INSERT INTO player_records (player, room, played, won, in_a_row)
VALUES ('PLR00000000001', 'ROM00000000003', 9, 7, 0);
INSERT INTO leaderboards (player, room, week, wins)
VALUES ('PLR00000000001', 'ROM00000000003', 0, 4)
"""


async def test_data_that_players_would_miss_survives(redis_url: str, database_url: str) -> None:
    database = Database(database_url)
    async with open_transaction(database) as old:
        await old.run_sync(lambda sql: command.upgrade(_config(sql), "20261228_installation"))
        for statement in _OLD_DATA.split(";"):
            await old.execute(text(statement))
    await database.close()

    settings = load_settings()
    async with open_services(settings, redis_url, database_url, is_migrating=True) as services:
        assert await read_chosen_languages(services, [1, 2]) == ["ru", None]
        async with services.database.reading() as sql:
            assert await read_wins(sql, RoomId("ROM00000000003"), PlayerId("PLR00000000001")) == 7
            room = await rooms.get(sql, RoomId("ROM00000000003"))
            (leader,) = await list_winners(sql, room, ALL_TIME, asking=None)
            assert leader.stars == 12
            assert room.commented_post is None
