"""Players in many groups who type, tap, or guess in the Mini App."""

import asyncio
import json
import re
import time
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, replace
from typing import Final
from uuid import uuid4

from init_data_py import sign
from sqlalchemy import Table, func, select

from bot.runtime.startup import open_services
from bot.settings import load_settings
from engine.service.core.context import Services
from engine.store.database import Database
from testbed.fake_telegram import FakeTelegram
from testbed.fake_telegram.http_messages import read_http
from testbed.fake_telegram.webhook import Connection
from testbed.installation import Installation, choose_webhook_settings
from testbed.player import Player, open_rounds
from testbed.rounds import live_boards
from testbed.waiting import wait_until

PLAYERS_PER_GROUP: Final = 4
PRESSES_PER_GUESS: Final = 6
"""Five emoji and *Guess*, in a ``normal`` round."""
_CONCURRENCY: Final = 100
"""Maximum number of concurrent webhook requests from Telegram."""
_TOKEN: Final = re.compile(rb'"token": "(.*?)"')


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


async def wait_for_rows(database: Database, table: Table, count: int) -> None:
    async def has_rows() -> bool:
        async with database.reading() as sql:
            found = await sql.execute(select(func.count()).select_from(table))
            return bool(found.scalar_one() == count)

    await wait_until(has_rows, f"{table.name} has {count} rows", 300_000, poll_ms=100)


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
