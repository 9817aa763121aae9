"""The upgrade from hints to marks."""

from alembic import command
from sqlalchemy import text

from bot.runtime.startup import open_services
from bot.settings import load_settings
from engine.game.clues import Clues
from engine.store.database import Database
from migrations.run import _config, open_transaction
from testbed.room import Room

_OLD_DATA = """
INSERT INTO chats (id, chat_ref, is_private, title, is_unreachable)
VALUES ('CHT00000000001', -1001, false, '', false);
INSERT INTO rooms (id, chat, thread, paused_by_chat, paused_by_operator, board_sent_ms)
VALUES ('ROM00000000001', 'CHT00000000001', 0, false, false, 0);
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


async def test_open_round_keeps_its_best_guess_hints_and_zeros(
    redis_url: str, database_url: str
) -> None:
    database = Database(database_url)
    async with open_transaction(database) as old:
        await old.run_sync(lambda sql: command.upgrade(_config(sql), "20261228_installation"))
        for statement in _OLD_DATA.split(";"):
            await old.execute(text(statement))
    await database.close()

    settings = load_settings()
    async with open_services(settings, redis_url, database_url, is_migrating=True) as services:
        best = ("0000", "0100", "0400", "0500")
        ruled_out = frozenset({"0400", "0500", "0700"})
        assert (await Room(services).round()).clues == Clues(best, 1, (), ruled_out)
        async with services.database.reading() as sql:
            body = (await sql.execute(text("SELECT body FROM outbox"))).scalar_one()
        assert "board_update" in body
