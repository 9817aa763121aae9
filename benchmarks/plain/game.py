"""A minimal version of the game, which the plain bot and the queued bot share.

Like Codemojex, it commits each guess to SQLite before replying, and keeps the board at the bottom
of the chat. Unlike Codemojex, it runs as a single process, so it keeps rounds and drafts in memory.
Rounds never end, and there are no marks, pauses, bans, translations or retries.
"""

import asyncio
import random
import time
from collections import defaultdict, deque
from dataclasses import dataclass, field
from html import escape
from pathlib import Path
from typing import TYPE_CHECKING, Final

import aiosqlite

if TYPE_CHECKING:  # the harness imports this module even if aiogram is unavailable
    from benchmarks.plain.client import Client

DATABASE: Final = Path("game.sqlite")
EMOJI: Final = list("🐶🐱🐭🐹🐰🦊🐻🐼🐨🐯🦁🐮")
_CODE_LENGTH: Final = 5
_TITLE: Final = "🧩 Round 1 · Find 5 different emoji, in order."
_REPLY_INTERVAL_S: Final = 3
"""Telegram allows 20 messages per minute in a group."""
_SCHEMA: Final = """
PRAGMA journal_mode = WAL;
PRAGMA synchronous = FULL;
CREATE TABLE IF NOT EXISTS rounds (tg_chat_id INTEGER PRIMARY KEY, secret, board_id);
CREATE TABLE IF NOT EXISTS guesses (request_id UNIQUE, tg_chat_id, name, emoji, percent);
"""


@dataclass(slots=True)
class _Round:
    """The cached state of a chat. ``board_id`` and ``last_typed_id`` are message IDs, or 0."""

    tg_chat_id: int
    secret: str
    board_id: int = 0
    last_typed_id: int = 0
    lines: deque[str] = field(default_factory=lambda: deque(maxlen=4))
    reply_lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    has_pending_reply: bool = False
    next_reply_s: float = 0


class PlainGame:
    """Serializes and merges the replies in each chat, and batches the writes of all chats.

    The handlers are idempotent. Guesses are stored in the order in which they are handled, and
    storing never waits for a Bot API call.
    """

    def __init__(self, client: Client, database: aiosqlite.Connection) -> None:
        self._client = client
        self._database = database
        self._rounds: dict[int, _Round] = {}
        self._drafts: dict[tuple[int, int], str] = defaultdict(str)
        self._emoji_by_request: dict[str, str] = {}
        self._shown_request_ids: set[str] = set()
        self._batch: dict[str, list[tuple[object, ...]]] = defaultdict(list)
        self._commit_lock = asyncio.Lock()
        self._next_commit: asyncio.Task[None]

    async def load(self) -> None:
        """Create the tables if necessary, and load the stored rounds into memory."""
        await self._database.executescript(_SCHEMA)
        for tg_chat_id, *state in await self._database.execute_fetchall("SELECT * FROM rounds"):
            self._rounds[tg_chat_id] = _Round(tg_chat_id, *state)
        for guess in await self._database.execute_fetchall("SELECT * FROM guesses ORDER BY rowid"):
            self._cache_guess(*guess)

    async def start_round(self, tg_chat_id: int) -> None:
        secret = "".join(random.sample(EMOJI, _CODE_LENGTH))
        round_ = self._rounds.setdefault(tg_chat_id, _Round(tg_chat_id, secret))
        await self._write(
            "INSERT OR IGNORE INTO rounds VALUES (?, ?, 0)", tg_chat_id, round_.secret
        )
        async with round_.reply_lock:
            if not round_.board_id:
                await self._move_board(round_, _TITLE)

    async def handle_text(self, tg_chat_id: int, message_id: int, name: str, guess: str) -> None:
        round_ = self._rounds[tg_chat_id]
        await self._store_guess(round_, f"{tg_chat_id}:{message_id}", name, guess)
        round_.last_typed_id = max(round_.last_typed_id, message_id)
        await self._show_board(round_)

    async def handle_press(
        self, tg_chat_id: int, query_id: str, tg_user_id: int, name: str, label: str
    ) -> None:
        """Add an emoji to the player's draft, or submit the draft."""
        if query_id not in self._emoji_by_request:
            self._emoji_by_request[query_id] = self._edit_draft(tg_chat_id, tg_user_id, label)
        emoji = self._emoji_by_request[query_id]
        if label != "Guess":
            await self._client.show_toast(query_id, emoji)
            return
        round_ = self._rounds[tg_chat_id]
        percent = await self._store_guess(round_, query_id, name, emoji)
        await self._client.show_toast(query_id, f"{emoji} {percent}%")
        await self._show_board(round_)

    def _edit_draft(self, tg_chat_id: int, tg_user_id: int, label: str) -> str:
        """Apply a button press, and return the emoji entered so far."""
        if label == "Guess":
            return self._drafts.pop((tg_chat_id, tg_user_id), "")
        self._drafts[tg_chat_id, tg_user_id] += label
        return self._drafts[tg_chat_id, tg_user_id]

    async def _store_guess(self, round_: _Round, request_id: str, name: str, guess: str) -> int:
        """Score and commit a guess, and return the score as a percentage."""
        pairs = zip(guess, round_.secret, strict=False)
        percent = 100 * sum(guessed == hidden for guessed, hidden in pairs) // _CODE_LENGTH
        row = (request_id, round_.tg_chat_id, name, guess, percent)
        await self._write("INSERT OR IGNORE INTO guesses VALUES (?, ?, ?, ?, ?)", *row)
        self._cache_guess(*row)
        return percent

    def _cache_guess(
        self, request_id: str, tg_chat_id: int, name: str, emoji: str, percent: int
    ) -> None:
        if request_id in self._shown_request_ids:
            return
        self._shown_request_ids.add(request_id)
        self._emoji_by_request[request_id] = emoji
        self._rounds[tg_chat_id].lines.append(f"{escape(emoji)} <b>{percent}%</b> {escape(name)}")

    async def _show_board(self, round_: _Round) -> None:
        """Edit the board if at most one message is below it, and otherwise send a new one.

        Only the first handler waits for a merged reply. In the queued bot, its job stays
        unacknowledged until then, so a crash loses no reply. Making all of them wait raised the
        quiet-room p95 latency at 800 guesses/s from about 1 s to over 3 s.
        """
        if round_.has_pending_reply:
            return
        round_.has_pending_reply = True
        async with round_.reply_lock:
            await asyncio.sleep(round_.next_reply_s - time.monotonic())
            round_.next_reply_s = time.monotonic() + _REPLY_INTERVAL_S
            round_.has_pending_reply = False
            html = "\n".join([_TITLE, *round_.lines])
            if round_.last_typed_id <= round_.board_id + 1:
                await self._client.edit_board(round_.tg_chat_id, round_.board_id, html)
            else:
                await self._move_board(round_, html)

    async def _move_board(self, round_: _Round, html: str) -> None:
        old_id = round_.board_id
        round_.board_id = await self._client.send_board(round_.tg_chat_id, html)
        update = "UPDATE rounds SET board_id = ? WHERE tg_chat_id = ?"
        await self._write(update, round_.board_id, round_.tg_chat_id)
        if old_id:
            await self._client.delete_board(round_.tg_chat_id, old_id)

    async def _write(self, statement: str, *values: object) -> None:
        """Add a write to the next batch, and wait until that batch is committed."""
        if not self._batch:
            self._next_commit = asyncio.create_task(self._commit_batch())
        self._batch[statement].append(values)
        await self._next_commit

    async def _commit_batch(self) -> None:
        async with self._commit_lock:
            batch, self._batch = self._batch, defaultdict(list)
            for statement, rows in batch.items():
                await self._database.executemany(statement, rows)
            await self._database.commit()
