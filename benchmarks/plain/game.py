"""A minimal version of the game, in a simple and an optimized design.

Like Codemojex, both commit each guess to SQLite before replying, and keep the board at the bottom
of the chat. Unlike Codemojex, they run as a single process, so they can cache all rounds in memory.
Rounds never end, and there are no marks, pauses, bans, translations or retries.
"""

import asyncio
import random
import time
from collections import defaultdict, deque
from dataclasses import dataclass, field
from html import escape
from pathlib import Path
from typing import Final, Protocol

import aiosqlite

DATABASE: Final = Path("game.sqlite")
_EMOJI: Final = list("🐶🐱🐭🐹🐰🦊🐻🐼🐨🐯🦁🐮")
KEYBOARD: Final = (_EMOJI[:6], _EMOJI[6:], ["⌫", "Guess", "Mine", "Rules"])
"""The button labels, by row. Each label is also used as the callback data."""
_CODE_LENGTH: Final = 5
_TITLE: Final = "🧩 Round 1 · Find 5 different emoji, in order."
_REPLY_INTERVAL_S: Final = 3
"""Telegram allows 20 messages per minute in a group."""
_SCHEMA: Final = """
PRAGMA journal_mode = WAL;
PRAGMA synchronous = FULL;
CREATE TABLE IF NOT EXISTS rounds (tg_chat_id INTEGER PRIMARY KEY, secret, board_id);
CREATE TABLE IF NOT EXISTS guesses (id INTEGER PRIMARY KEY, tg_chat_id, name, emoji, percent);
"""


class Client(Protocol):
    """The Bot API calls that the game makes. Editing or deleting a missing board does nothing."""

    async def send_board(self, tg_chat_id: int, html: str) -> int:
        """Send a board with its keyboard, and return its message ID."""

    async def edit_board(self, tg_chat_id: int, board_id: int, html: str) -> None: ...

    async def delete_board(self, tg_chat_id: int, board_id: int) -> None: ...

    async def show_toast(self, query_id: str, text: str) -> None: ...


@dataclass(slots=True)
class _Round:
    """The cached state of a chat. ``board_id`` and ``last_typed_id`` are message IDs, or 0."""

    tg_chat_id: int
    secret: str
    board_id: int = 0
    last_typed_id: int = 0
    lines: deque[str] = field(default_factory=lambda: deque(maxlen=4))

    def add_guess(self, name: str, emoji: str, percent: int) -> None:
        self.lines.append(f"{escape(emoji)} <b>{percent}%</b> {escape(name)}")


class SimpleGame:
    """Handles updates concurrently, and replies to every guess after committing it."""

    def __init__(self, client: Client, database: aiosqlite.Connection) -> None:
        self._client = client
        self._database = database
        self._rounds: dict[int, _Round] = {}
        self._drafts: dict[tuple[int, int], str] = defaultdict(str)

    async def load(self) -> None:
        """Create the tables if necessary, and load the stored rounds into memory."""
        await self._database.executescript(_SCHEMA)
        for tg_chat_id, *state in await self._database.execute_fetchall("SELECT * FROM rounds"):
            self._rounds[tg_chat_id] = _Round(tg_chat_id, *state)
        query = "SELECT tg_chat_id, name, emoji, percent FROM guesses ORDER BY id"
        for tg_chat_id, *guess in await self._database.execute_fetchall(query):
            self._rounds[tg_chat_id].add_guess(*guess)

    async def start_round(self, tg_chat_id: int) -> None:
        round_ = _Round(tg_chat_id, "".join(random.sample(_EMOJI, _CODE_LENGTH)))
        self._rounds[tg_chat_id] = round_
        await self._write("INSERT INTO rounds VALUES (?, ?, 0)", tg_chat_id, round_.secret)
        await self._move_board(round_, _TITLE)

    async def handle_text(self, tg_chat_id: int, message_id: int, name: str, guess: str) -> None:
        round_ = self._rounds[tg_chat_id]
        await self._store_guess(round_, name, guess)
        round_.last_typed_id = message_id
        await self._show_board(round_)

    async def handle_press(
        self, tg_chat_id: int, query_id: str, tg_user_id: int, name: str, label: str
    ) -> None:
        """Add an emoji to the player's draft, or submit the draft."""
        if label != "Guess":
            self._drafts[tg_chat_id, tg_user_id] += label
            await self._client.show_toast(query_id, self._drafts[tg_chat_id, tg_user_id])
            return
        round_ = self._rounds[tg_chat_id]
        guess = self._drafts.pop((tg_chat_id, tg_user_id), "")
        percent = await self._store_guess(round_, name, guess)
        await self._client.show_toast(query_id, f"{guess} {percent}%")
        await self._show_board(round_)

    async def _store_guess(self, round_: _Round, name: str, guess: str) -> int:
        """Score and commit a guess, and return the score as a percentage."""
        pairs = zip(guess, round_.secret, strict=False)
        percent = 100 * sum(guessed == hidden for guessed, hidden in pairs) // _CODE_LENGTH
        insert = "INSERT INTO guesses VALUES (NULL, ?, ?, ?, ?)"
        await self._write(insert, round_.tg_chat_id, name, guess, percent)
        round_.add_guess(name, guess, percent)
        return percent

    async def _show_board(self, round_: _Round) -> None:
        """Edit the board if at most one message is below it, and otherwise send a new one."""
        html = "\n".join([_TITLE, *round_.lines])
        if round_.last_typed_id <= round_.board_id + 1:
            await self._client.edit_board(round_.tg_chat_id, round_.board_id, html)
        else:
            await self._move_board(round_, html)

    async def _move_board(self, round_: _Round, html: str) -> None:
        sent_id = await self._client.send_board(round_.tg_chat_id, html)
        # Other handlers may have replaced the board during that call. Compare the IDs only now,
        # or they would all delete the same old board and leave their new ones in the chat.
        old_id = min(round_.board_id, sent_id)
        round_.board_id = max(round_.board_id, sent_id)
        update = "UPDATE rounds SET board_id = ? WHERE tg_chat_id = ?"
        await self._write(update, round_.board_id, round_.tg_chat_id)
        if old_id:
            await self._client.delete_board(round_.tg_chat_id, old_id)

    async def _write(self, statement: str, *values: object) -> None:
        await self._database.execute(statement, values)
        await self._database.commit()


class OptimizedGame(SimpleGame):
    """Serializes and merges the replies in each chat, and batches the writes of all chats.

    Guesses are stored in order of arrival, and never wait for a Bot API call.
    """

    def __init__(self, client: Client, database: aiosqlite.Connection) -> None:
        super().__init__(client, database)
        self._reply_locks: dict[int, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._next_reply_s: dict[int, float] = defaultdict(float)
        self._waiting_chat_ids: set[int] = set()
        self._batch: dict[str, list[tuple[object, ...]]] = defaultdict(list)
        self._commit_lock = asyncio.Lock()
        self._next_commit: asyncio.Task[None]

    async def _show_board(self, round_: _Round) -> None:
        tg_chat_id = round_.tg_chat_id
        if tg_chat_id in self._waiting_chat_ids:
            return  # the pending reply will include this guess
        self._waiting_chat_ids.add(tg_chat_id)
        async with self._reply_locks[tg_chat_id]:
            await asyncio.sleep(self._next_reply_s[tg_chat_id] - time.monotonic())
            self._next_reply_s[tg_chat_id] = time.monotonic() + _REPLY_INTERVAL_S
            self._waiting_chat_ids.remove(tg_chat_id)
            await super()._show_board(round_)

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
