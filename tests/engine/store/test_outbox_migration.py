"""The upgrade of messages that version 0.1 has not sent yet."""

import json

from alembic import command
from sqlalchemy import text

from bot.texts.render import Renderer
from engine.ids import MessageId
from engine.store.database import Database
from engine.store.outbox import find_delivery
from migrations.run import _config, open_transaction, upgrade

_ADD_CHAT = """
INSERT INTO chats (id, chat_ref, is_private, title, is_unreachable)
VALUES ('CHT00000000001', -1001, false, '', false)
"""
_ADD_ROOM = """
INSERT INTO rooms (id, chat, thread, paused_by_chat, paused_by_operator, board_sent_ms)
VALUES ('ROM00000000001', 'CHT00000000001', 0, false, false, 0)
"""
_ADD_MESSAGE = """
INSERT INTO outbox (id, chat, thread, body, created_ms) VALUES (:id, 'CHT00000000001', 0, :body, 0)
"""
_VOTE = {"round": "RND00000000001", "missing": 1, "name": "Ben", "kind": "end_vote"}
_REVEAL = {
    "reason": "cracked",
    "winner": "end_vote",  # a name must not be taken for the kind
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


async def test_unsent_reveal_survives_and_votes_are_dropped(database_url: str) -> None:
    bodies = {
        MessageId("MSG00000000001"): json.dumps(_VOTE, separators=(",", ":")),
        MessageId("MSG00000000002"): json.dumps(_VOTE),
        MessageId("MSG00000000003"): json.dumps(_REVEAL),
    }
    database = Database(database_url)
    async with open_transaction(database) as old:
        await old.run_sync(lambda sql: command.upgrade(_config(sql), "20261228_installation"))
        await old.execute(text(_ADD_CHAT))
        await old.execute(text(_ADD_ROOM))
        for message_id, body in bodies.items():
            await old.execute(text(_ADD_MESSAGE), {"id": message_id, "body": body})
    await upgrade(database)
    delivery = await find_delivery(database, list(bodies))
    await database.close()
    assert delivery is not None
    (reveal,) = delivery.unsent
    assert "cracked it!" in Renderer().render(reveal.content)
