"""Failover drill: measures reply latency during a slot migration or a primary failure."""

import asyncio
import itertools
import time
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Final

from pydantic import SecretStr
from sqlalchemy import select

from bot.settings import Settings, load_settings
from engine.store.tables import guesses
from migrations.run import upgrade
from testbed.fake_telegram import Chat, FakeTelegram, User
from testbed.http_client import open_http
from testbed.installation import PORT, Installation
from testbed.rounds import list_keys, live_boards, open_database, read_round, start_round, tap
from testbed.waiting import MAX_RECOVERY_S, TIMEOUT_S, wait_until

_TIMEOUT_MS: Final = 60_000
_SETTINGS: Final = {
    "CODEMOJEX_REDIS_REPLICAS": "1",
    "CODEMOJEX_CALLS_PER_SECOND": "0",
    "CODEMOJEX_LISTEN": f"127.0.0.1:{PORT}",
    "CODEMOJEX_PUBLIC_URL": f"http://127.0.0.1:{PORT}",
    "CODEMOJEX_UPDATE_MODE": "webhook",
}


@asynccontextmanager
async def open_drill(
    home: Path, redis_url: str, database_url: str, *, partitions: int, chats: int, workers: int
) -> AsyncIterator[Drill]:
    """Migrate the database, start a bot and its workers, and open the rounds."""
    variables = _SETTINGS | {"REDIS_URL": redis_url, "CODEMOJEX_PARTITIONS": str(partitions)}
    settings = load_settings().model_copy(update={"database_url": SecretStr(database_url)})
    async with open_database(settings) as database:
        await upgrade(database)
    installation = Installation(home)
    installation.database_url = database_url
    names = ["bot", *(f"worker {number}" for number in range(workers))]
    async with FakeTelegram(is_unlimited=True) as telegram:
        installation.set_environment(telegram.url, telegram.token, **variables)
        try:
            await asyncio.gather(*map(installation.start, names))
            players = [_Player(telegram, number) for number in range(chats)]
            await asyncio.gather(*(player.open_round(settings) for player in players))
            yield Drill(settings, players)
            await wait_until(_is_ready, "the bot reports that it is ready", poll_ms=100)
        finally:
            await asyncio.to_thread(installation.stop)
        telegram.assert_clean()


async def _is_ready() -> bool:
    async with open_http() as client:
        response = await client.get(f"http://127.0.0.1:{PORT}/health/ready")
    return response.is_success


class Drill:
    def __init__(self, settings: Settings, players: list[_Player]) -> None:
        self._settings = settings
        self._players = players

    async def play_through(self, trouble: Callable[[], None]) -> None:
        """Inject a fault while all chats are guessing.

        Fails unless every guess got a reply in time, and was counted exactly once.
        """
        stop = asyncio.Event()
        async with asyncio.TaskGroup() as group:
            playing = [group.create_task(player.play(stop)) for player in self._players]
            await self._wait_for_answers()
            await asyncio.to_thread(trouble)
            await self._wait_for_answers()
            stop.set()
        await self._check_counts()
        assert max(task.result() for task in playing) < MAX_RECOVERY_S

    async def tap_in_all_chats(self) -> User:
        """Let a new player tap two emoji in each chat."""
        chats = [player.chat for player in self._players]
        user = chats[0].telegram.user("Zelda")
        await asyncio.gather(*(_tap_two_emoji(chat, user) for chat in chats))
        return user

    async def delete_account(self, user: User) -> None:
        chat = self._players[0].chat
        await chat.send(user, "/deleteme")
        press = await chat.press(user, await chat.wait_for("Shall I delete"), "Delete my data")
        assert "I've deleted your name" in await asyncio.wait_for(press.answer, TIMEOUT_S)

    async def _wait_for_answers(self) -> None:
        """Wait until each chat has received three more replies."""
        goals = {player: len(player.answered) + 3 for player in self._players}

        def is_reached() -> bool:
            return all(len(player.answered) >= goal for player, goal in goals.items())

        await wait_until(is_reached, "all chats are answered", _TIMEOUT_MS, poll_ms=20)

    async def _check_counts(self) -> None:
        sent: Counter[str] = Counter()
        for player in self._players:
            sent.update(player.answered)
        async with open_database(self._settings) as database, database.reading() as sql:
            request_ids = await sql.execute(select(guesses.c.request_id))
            assert Counter(request_ids.scalars()) == sent


async def _tap_two_emoji(chat: Chat, user: User) -> None:
    emoji = list_keys(live_boards(chat)[-1])[:2]
    toast = await tap(chat, user, *emoji)
    assert all(each in toast for each in emoji)


class _Player:
    """The only player in a group. ``answered`` lists the request IDs that got a reply."""

    def __init__(self, telegram: FakeTelegram, number: int) -> None:
        self._user = telegram.user(f"Player {number}")
        self.chat = telegram.supergroup(f"Room {number}", self._user)
        self._wrong_guesses: Iterator[str] = iter(())
        self.answered: list[str] = []

    async def open_round(self, settings: Settings) -> None:
        secret, _ = await start_round(settings, self.chat, self._user, "normal 60")
        round_ = await read_round(settings, self.chat)
        keys = round_.theme.emoji_of(round_.keyboard)
        rows = map("".join, itertools.permutations(keys, round_.size.places))
        self._wrong_guesses = (row for row in rows if row != secret)

    async def play(self, stop: asyncio.Event) -> float:
        """Send guesses one at a time until ``stop``. Return the maximum latency in seconds."""
        longest_s = 0.0
        while not stop.is_set():
            guess = next(self._wrong_guesses)
            is_answered = partial(self._shows, guess, len(self.chat.sent))
            sent_at = time.monotonic()
            message = await self.chat.send(self._user, guess)
            await wait_until(is_answered, "a guess is answered", _TIMEOUT_MS, poll_ms=20)
            longest_s = max(longest_s, time.monotonic() - sent_at)
            self.answered.append(f"{self.chat.id}:{message.id}")
        return longest_s

    def _shows(self, guess: str, first_message: int) -> bool:
        return any(guess in sent.text for sent in self.chat.sent[first_message:])
