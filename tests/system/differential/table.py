"""Plays a scene in one group, and reports what its players notice."""

import asyncio
import re
import time
from contextlib import suppress
from dataclasses import dataclass
from itertools import islice, permutations
from typing import Final

from sqlalchemy import text

from engine.ids import ROUND
from engine.store.database import Database
from testbed.fake_telegram import FakeTelegram, Message
from testbed.player import KnownRound, read_known_round
from testbed.rounds import find_round_id
from tests.system.differential.scenes import PLAYERS, Scene, Step, Timing

_PATIENCE_S: Final = 3
"""How long a player waits for a reply before the next one acts."""
_REPLIES: Final = {
    "/newgame": "Round 2|round is|I posted|paused|counting",
    "/endgame": "stopped|ended this|Only the player|No round|is paused|counting|ask Telegram",
    "/pause": "paused the game|is paused|Only this chat|No round|ask Telegram",
    "/resume": "resumed|isn't paused|Only this chat|ask Telegram",
}
_IN_CHAT: Final = "JOIN chats c ON c.id = chat_id WHERE c.tg_chat_id = :chat"
_ROUNDS: Final = f"rounds r JOIN rooms m ON m.id = r.room_id {_IN_CHAT}"
_FACTS: Final = {
    "rounds started": f"SELECT count(*) FROM {_ROUNDS}",
    "rounds ended": f"SELECT count(r.ended_ms) FROM {_ROUNDS}",
    "winner": f"SELECT (SELECT name FROM players WHERE id = r.winner_id) FROM {_ROUNDS}",
    "guesses counted": f"SELECT sum(r.guess_count) FROM {_ROUNDS}",
    "stars": f"SELECT sum(stars) FROM leaderboards {_IN_CHAT} AND week = 0",
    "paused": f"SELECT m.paused_by_chat FROM rooms m {_IN_CHAT}",
}
"""The queries use few columns, because the other version may have an older schema."""


@dataclass(slots=True)
class _Sent:
    step: Step
    reply_pattern: str
    sent_s: float
    replied: asyncio.Event
    latency_s: float | None = None

    def complete(self, *_: object) -> None:
        if self.latency_s is None:
            self.latency_s = time.monotonic() - self.sent_s
            self.replied.set()


class Table:
    """A new group that plays one scene."""

    def __init__(self, telegram: FakeTelegram, database: Database, scene: Scene) -> None:
        self.scene = scene
        self._users = {name: telegram.user(name) for name in ("Admin", "Member", *PLAYERS)}
        self.chat = telegram.supergroup("Room", *self._users.values())
        self.chat.on_text = self._match_reply
        self._database = database
        self._sent: list[_Sent] = []
        self._round: KnownRound | None = None
        self._board: Message | None = None

    async def open_round(self) -> None:
        """Start the first round, and tap the emoji of the scene's tapped guesses."""
        minutes = 1 if self.scene.timing.has_deadline else 60
        await self.chat.send(self.chat.owner, f"/newgame easy {minutes}")
        self._board = await self.chat.wait_for("🧩", timeout_ms=120_000)
        self._round = await read_known_round(self._database, self.chat)
        for index, step in enumerate(self.scene.steps):
            for emoji_id in self._choose_guess(index) if step.is_tapped else ():
                await (await self._press(step, "t", f":{self._round.keyboard.index(emoji_id)}"))
        if self.scene.is_paused:
            await self.chat.send(self.chat.owner, "/pause")
            await self.chat.wait_for("paused the game", timeout_ms=120_000)

    async def play(self) -> None:
        """Send the steps. All guesses are meant for the first round."""
        assert self._round is not None
        for index, step in enumerate(self.scene.steps):
            emoji = "".join(self._round.theme.emoji_of(self._choose_guess(index)))
            pattern = _REPLIES.get(
                step.action, "$^" if step.is_tapped else f"{emoji}|{step.sender}"
            )
            sent = _Sent(step, pattern, time.monotonic(), asyncio.Event())
            self._sent.append(sent)
            if step.is_tapped:
                (await self._press(step, "g")).add_done_callback(sent.complete)
            else:
                message = step.action if step.action in _REPLIES else emoji
                await self.chat.send(self._users[step.sender], message)
            if self.scene.timing is Timing.PACED:
                with suppress(TimeoutError):
                    await asyncio.wait_for(sent.replied.wait(), _PATIENCE_S)

    def _choose_guess(self, index: int) -> tuple[str, ...]:
        assert self._round is not None
        is_code = self.scene.steps[index].action == "code"
        return next(islice(permutations(self._round.secret), 0 if is_code else index + 1, None))

    async def _press(self, step: Step, kind: str, suffix: str = "") -> asyncio.Future[str]:
        assert self._round is not None
        assert self._board is not None
        data = kind + self._round.id.removeprefix(ROUND) + suffix
        return (await self.chat.press(self._users[step.sender], self._board, data=data)).answer

    def _match_reply(self, message: Message) -> None:
        if self._round is not None and find_round_id(message) == self._round.id:
            self._board = message
        for sent in self._sent:
            if re.search(sent.reply_pattern, message.text):
                sent.complete()

    async def read_facts(self) -> dict[str, str]:
        """Return the results of the game, and which commands got a reply."""
        facts = {}
        async with self._database.reading() as sql:
            for name, query in _FACTS.items():
                values = (await sql.execute(text(query), {"chat": self.chat.id})).scalars()
                facts[name] = ", ".join(str(each) for each in values if each) or "none"
        for name, sent in self._name_steps().items():
            if sent.step.action in _REPLIES:
                facts[f"reply to {name}"] = "none" if sent.latency_s is None else "yes"
        return facts

    def read_latencies_s(self) -> dict[str, float]:
        """Return the reply latency of each step that got a reply."""
        steps = self._name_steps().items()
        return {name: sent.latency_s for name, sent in steps if sent.latency_s is not None}

    def _name_steps(self) -> dict[str, _Sent]:
        return {f"step {number} ({each.step})": each for number, each in enumerate(self._sent, 1)}
