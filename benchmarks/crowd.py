"""Players in many groups who type, tap, or guess in the Mini App."""

from __future__ import annotations

import asyncio
import json
import random
import re
import time
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import Final
from uuid import uuid4

from init_data_py import sign
from sqlalchemy import select

from bot.runtime.startup import open_services
from bot.settings import load_settings
from engine.game.themes import THEMES, Theme
from engine.ids import ROUND, RoundId
from engine.service.core.context import Services
from engine.store.database import Database
from engine.store.tables import chats, rooms, rounds
from testbed.fake_telegram import Chat, FakeTelegram, User
from testbed.fake_telegram.http_messages import read_http
from testbed.fake_telegram.webhook import Connection
from testbed.installation import Installation, choose_webhook_settings
from testbed.rounds import live_boards
from testbed.waiting import wait_until

PLAYERS_PER_GROUP: Final = 4
PRESSES_PER_GUESS: Final = 6
"""Five emoji and *Guess*, in a ``normal`` round."""
_CONCURRENCY: Final = 100
"""Maximum number of concurrent webhook requests from Telegram."""
PRESS_INTERVAL_S: Final = 0.25
_TOKEN: Final = re.compile(rb'"token": "(.*?)"')


@dataclass(frozen=True, slots=True)
class KnownRound:
    id: RoundId
    theme: Theme
    keyboard: tuple[str, ...]
    secret: tuple[str, ...]


async def read_known_round(database: Database, chat: Chat) -> KnownRound:
    """Read a chat's open round. It names its columns, because a baseline has an older schema."""
    query = (
        select(rounds.c.id, rounds.c.theme, rounds.c.keyboard, rounds.c.secret)
        .select_from(rounds.join(rooms).join(chats))
        .where(chats.c.chat_ref == chat.id, rounds.c.over_ms.is_(None))
    )
    async with database.reading() as sql:
        row = (await sql.execute(query)).one()
    keyboard = tuple(row.keyboard.split())
    return KnownRound(row.id, THEMES[row.theme], keyboard, tuple(row.secret.split()))


@dataclass(frozen=True, slots=True)
class Player:
    user: User
    chat: Chat
    round: KnownRound

    def draw_wrong_codes(self) -> tuple[str, ...]:
        while True:
            codes = tuple(random.sample(self.round.keyboard, len(self.round.secret)))
            if codes != self.round.secret:
                return codes

    async def type_codes(self, codes: tuple[str, ...]) -> None:
        await self.chat.send(self.user, "".join(self.round.theme.emoji_of(codes)))

    async def type_guess(self) -> None:
        await self.type_codes(self.draw_wrong_codes())

    async def tap_guess(self) -> None:
        """Press the buttons for a guess, and wait for each toast."""
        board = live_boards(self.chat)[-1]
        for data in self._draw_presses():
            press = await self.chat.press(self.user, board, data=data)
            await press.answer

    async def tap_guess_steadily(self) -> None:
        """Press the buttons for a guess at a fast player's pace, without waiting for toasts."""
        board = live_boards(self.chat)[-1]
        for data in self._draw_presses():
            await self.chat.press(self.user, board, data=data)
            await asyncio.sleep(PRESS_INTERVAL_S)

    def _draw_presses(self) -> list[str]:
        """Return the callback data of the presses for a wrong guess."""
        buttons = [self.round.keyboard.index(code) for code in self.draw_wrong_codes()]
        digits = self.round.id.removeprefix(ROUND)
        taps = [f"t{digits}:{button}" for button in buttons]
        return [*taps, f"g{digits}"]


async def open_rounds(telegram: FakeTelegram, database: Database, count: int) -> list[Player]:
    """Open a ``normal`` round in ``count`` new groups. Return their owners."""
    groups = [telegram.supergroup("Room", telegram.user("Owner")) for _ in range(count)]
    for chat in groups:
        await chat.send(chat.owner, "/newgame normal 60")
    owners = []
    for chat in groups:
        await wait_until(partial(live_boards, chat), "the board is sent", 120_000, poll_ms=100)
        round_ = await read_known_round(database, chat)
        owners.append(Player(chat.owner, chat, round_))
    return owners


async def _add_players(owners: Sequence[Player]) -> list[Player]:
    """Let new players join each owner's group. Return them, interleaved by group."""
    players = []
    for number, owner in enumerate([*owners] * PLAYERS_PER_GROUP):
        user = owner.chat.telegram.user(f"Player {number}")
        await owner.chat.send(user, "Hello")  # only members may open the Mini App
        players.append(replace(owner, user=user))
    return players


Action = Callable[[Player], Coroutine[None, None, None]]


async def act_in_turn(players: Iterable[Player], action: Action) -> None:
    """Let each player act once, a hundred at a time."""
    waiting = iter(players)

    async def act() -> None:
        for player in waiting:
            await action(player)

    await asyncio.gather(*(act() for _ in range(_CONCURRENCY)))


async def offer(
    action: Callable[[], Coroutine[None, None, None]], rate: float, duration_s: float
) -> None:
    """Begin ``rate`` actions a second, however slow they are. Return when all have ended."""
    began_s = time.monotonic()
    async with asyncio.TaskGroup() as tasks:
        for number in range(round(rate * duration_s)):
            wait_s = began_s + number / rate - time.monotonic()
            if wait_s > 0:
                await asyncio.sleep(wait_s)
            tasks.create_task(action())


class MiniApps:
    """Open Mini App sessions. Uses raw connections to leave the CPU to the bot.

    Guesses reuse idle connections, as they do behind Caddy.
    """

    def __init__(self, address: str) -> None:
        self._host, _, self._port = address.partition(":")
        self._tokens: dict[int, str] = {}
        self._streams: list[asyncio.StreamWriter] = []
        self._idle: list[Connection] = []
        self._readings: list[asyncio.Task[None]] = []

    async def open(self, player: Player) -> None:
        """Follow the link below the board and keep reading the room's events."""
        link = live_boards(player.chat)[-1].keyboard[-1][-1]["url"]
        start = link.partition("?startapp=")[2]
        user = json.dumps({"id": player.user.id, "first_name": player.user.first_name})
        launch = sign({"user": user}, player.chat.telegram.token, auth_date=int(time.time()))
        reader, writer = await asyncio.open_connection(self._host, self._port)
        writer.write(self._encode(f"GET /page/stream?start={start}", f"tma {launch}"))
        await reader.readuntil(b"data:")
        session = json.loads(await reader.readline())
        await reader.readuntil(b"data:")
        self._tokens[player.user.id] = session["token"]
        self._streams.append(writer)
        self._readings.append(asyncio.create_task(self._read_tokens(player, reader)))

    async def guess(self, player: Player) -> None:
        """Send a guess, and wait for its score or refusal."""
        guess = {"id": str(uuid4()), "round": player.round.id, "guess": player.draw_wrong_codes()}
        token = self._tokens[player.user.id]
        with suppress(ConnectionError):  # an overloaded bot's listen queue may overflow
            reader, writer = await self._connect()
            writer.write(self._encode("POST /page/guess", f"Bearer {token}", json.dumps(guess)))
            await read_http(reader)
            self._idle.append((reader, writer))

    async def close(self) -> None:
        for stream in self._streams:
            stream.close()
        for _, writer in self._idle:
            writer.close()
        await asyncio.gather(*self._readings)

    async def _read_tokens(self, player: Player, reader: asyncio.StreamReader) -> None:
        """Skip the room's events. With an old token, each guess would cost a membership check."""
        while events := await reader.read(65_536):
            if found := _TOKEN.search(events):
                self._tokens[player.user.id] = found[1].decode()

    async def _connect(self) -> Connection:
        if self._idle:
            return self._idle.pop()
        return await asyncio.open_connection(self._host, self._port)

    def _encode(self, request: str, authorization: str, body: str = "") -> bytes:
        lines = (
            f"{request} HTTP/1.1",
            f"host: {self._host}",
            f"authorization: {authorization}",
            f"content-length: {len(body)}",
            "",
            body,
        )
        return "\r\n".join(lines).encode()


@dataclass(frozen=True, slots=True)
class Crowd:
    """Groups with open rounds on a running installation. ``players`` are interleaved by group."""

    telegram: FakeTelegram
    services: Services
    players: list[Player]
    miniapps: MiniApps


@asynccontextmanager
async def open_crowd(
    installation: Installation, process_names: Sequence[str], groups: int
) -> AsyncIterator[Crowd]:
    """Start the processes with a webhook and the Mini App, and fill the groups with players."""
    settings = choose_webhook_settings()
    urls = (installation.valkey.url, installation.database_url)
    async with (
        FakeTelegram(is_unlimited=True) as telegram,
        open_services(load_settings(), *urls, is_migrating=True) as services,
    ):
        telegram.has_mini_app = True
        await asyncio.to_thread(installation.configure, telegram.url, telegram.token, **settings)
        for name in process_names:
            await installation.start(name)
        owners = await open_rounds(telegram, services.database, groups)
        players = await _add_players(owners)
        await telegram.updates.wait_until_acknowledged()
        yield Crowd(telegram, services, players, MiniApps(settings["CODEMOJEX_LISTEN"]))
        await asyncio.to_thread(installation.stop)
