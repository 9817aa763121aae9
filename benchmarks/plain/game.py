"""The game of both plain bots.

A guess gets the same steps as in Codemojex: the game reads the round from SQLite, stores the guess,
and shows the board with its keys. But drafts are in memory, and a round never ends. There are no
marks, pauses, bans, translations, rate limits or turns among chats.
"""

import random
from collections import defaultdict
from typing import Final, Protocol, Self

import aiosqlite

DATABASE: Final = "game.sqlite"
_EMOJI: Final = list("🐶🐱🐭🐹🐰🦊🐻🐼🐨🐯🦁🐮")
KEYBOARD: Final = (_EMOJI[:6], _EMOJI[6:], ["⌫", "Guess", "Mine", "Rules"])
"""The rows of labels. A button's callback data is its label."""
_PLACES: Final = 5
_TITLE: Final = "🧩 Round 1 · Find 5 different emoji, in order."
# A chat has only one round, so the chat's ID is also the round's.
_SCHEMA: Final = """
PRAGMA journal_mode = WAL;
CREATE TABLE IF NOT EXISTS rounds (id INTEGER PRIMARY KEY, secret, board);
CREATE TABLE IF NOT EXISTS guesses (id INTEGER PRIMARY KEY, round, name, codes, percent);
CREATE INDEX IF NOT EXISTS guesses_of_round ON guesses (round, id);
"""
_SELECT_LATEST: Final = (
    "SELECT codes, percent, name FROM guesses WHERE round = ? ORDER BY id DESC LIMIT 4"
)


class Client(Protocol):
    """The calls to Telegram. Editing or deleting a board that is gone does nothing."""

    async def send_board(self, chat_id: int, html: str) -> int:
        """Send a board with its keys, and return its message ID."""

    async def edit_board(self, chat_id: int, board_id: int, html: str) -> None: ...

    async def delete_board(self, chat_id: int, board_id: int) -> None: ...

    async def show_toast(self, query_id: str, text: str) -> None: ...


class Game:
    """Handles ``/newgame``, typed guesses and presses."""

    def __init__(self, client: Client, database: aiosqlite.Connection) -> None:
        self._client = client
        self._database = database
        self._drafts: dict[tuple[int, int], str] = defaultdict(str)

    @classmethod
    async def open(cls, client: Client) -> Self:
        """Open or create the database in the current directory."""
        database = await aiosqlite.connect(DATABASE)
        await database.executescript(_SCHEMA)
        return cls(client, database)

    async def start_round(self, chat_id: int) -> None:
        secret = "".join(random.sample(_EMOJI, _PLACES))
        await self._write("INSERT INTO rounds VALUES (?, ?, 0)", chat_id, secret)
        await self._send_board(chat_id, _TITLE)

    async def handle_text(self, chat_id: int, message_id: int, name: str, guess: str) -> None:
        """Edit the board if it is right above the guess, and otherwise move it below."""
        _, board_id = await self._score(chat_id, name, guess)
        html = await self._render_board(chat_id)
        if message_id == board_id + 1:
            await self._client.edit_board(chat_id, board_id, html)
            return
        await self._send_board(chat_id, html)
        await self._client.delete_board(chat_id, board_id)

    async def handle_press(
        self, chat_id: int, query_id: str, user_id: int, name: str, label: str
    ) -> None:
        """Add an emoji to the player's draft, or submit the draft."""
        if label != "Guess":
            self._drafts[chat_id, user_id] += label
            await self._client.show_toast(query_id, self._drafts[chat_id, user_id])
            return
        guess = self._drafts.pop((chat_id, user_id), "")
        percent, board_id = await self._score(chat_id, name, guess)
        await self._client.show_toast(query_id, f"{guess} {percent}%")
        await self._client.edit_board(chat_id, board_id, await self._render_board(chat_id))

    async def _score(self, chat_id: int, name: str, guess: str) -> tuple[int, int]:
        """Store a guess. Return its percentage, and the ID of the chat's board."""
        query = "SELECT secret, board FROM rounds WHERE id = ?"
        ((secret, board_id),) = await self._database.execute_fetchall(query, [chat_id])
        pairs = zip(guess, secret, strict=False)
        percent = 100 * sum(guessed == hidden for guessed, hidden in pairs) // _PLACES
        insert = "INSERT INTO guesses VALUES (NULL, ?, ?, ?, ?)"
        await self._write(insert, chat_id, name, guess, percent)
        return percent, board_id

    async def _render_board(self, chat_id: int) -> str:
        rows = await self._database.execute_fetchall(_SELECT_LATEST, [chat_id])
        lines = [f"{guess} <b>{percent}%</b> {name}" for guess, percent, name in rows]
        return "\n".join([_TITLE, *lines])

    async def _send_board(self, chat_id: int, html: str) -> None:
        board_id = await self._client.send_board(chat_id, html)
        await self._write("UPDATE rounds SET board = ? WHERE id = ?", board_id, chat_id)

    async def _write(self, statement: str, *values: object) -> None:
        await self._database.execute(statement, values)
        await self._database.commit()
