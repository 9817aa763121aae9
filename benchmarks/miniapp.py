"""Benchmarks the Mini App: ``python -m benchmarks.miniapp``.

- Latency from pressing *Guess* to the score, over HTTP, with one player.
- Browser CPU time per guess, after 480 guesses and at the start of a round.
- Server CPU time with 1,000 viewers and ten guesses a second.
- Load time over slow 3G.
"""

from __future__ import annotations

import asyncio
import random
import subprocess
import sys
import tempfile
import time
from itertools import permutations
from pathlib import Path
from typing import Final

import httpx
import typer

from benchmarks.processes import read_cpu_s
from bot.runtime.logs import configure_logs
from bot.runtime.startup import database_url, open_services, redis_server, run_until_signal
from bot.settings import load_settings
from bot.web.miniapp.app import serve_local_miniapp
from engine.game.model import Account
from engine.service.workers.pool import WorkerPool
from testbed.browser import PHONE, Player, open_browser
from testbed.miniapp import MiniAppClient
from testbed.room import ANA, Room, SilentMessenger
from testbed.waiting import wait_until

LONG_ROUND: Final = 480
DRAWN: Final = 10
DRAWING_S: Final = 2
"""Time for the Mini App to show a guess and finish animating."""
WATCHERS: Final = 1_000
WATCHED_S: Final = 15


async def serve(directory: str, redis_url: str, stop: asyncio.Event) -> None:
    """Serve only the Mini App, in its own process."""
    url = database_url(load_settings(Path(directory)))
    async with (
        open_services(load_settings(), redis_url, url) as services,
        serve_local_miniapp(services, Room(services).location, ANA, 0) as address,
    ):
        typer.echo(address)
        await stop.wait()


async def measure(directory: str, redis_url: str, stop: asyncio.Event) -> None:
    """Run the workers, players and viewers in this process."""
    url = database_url(load_settings(Path(directory)))
    async with open_services(load_settings(), redis_url, url, is_migrating=True) as services:
        room = Room(services)
        await room.post("/newgame easy")
        working = asyncio.create_task(WorkerPool(services, SilentMessenger()).run(stop))
        command = [sys.executable, "-m", "benchmarks.miniapp", directory, redis_url]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as server:  # noqa: ASYNC220, S603 - runs this module
            assert server.stdout is not None
            address = (await asyncio.to_thread(server.stdout.readline)).strip()
            async with httpx.AsyncClient(base_url=address, timeout=30) as http:
                client = MiniAppClient(http)
                await client.open()
                await measure_guesses(client, room)
                await measure_drawing(address, room, "easy", LONG_ROUND)
                await measure_drawing(address, room, "normal", 0)
                await room.post("/newgame classic")
                await measure_watchers(http, room, server.pid)
                await measure_slow_network(address)
            server.terminate()
        stop.set()
        await working


async def measure_guesses(client: MiniAppClient, room: Room) -> None:
    """Send guesses one after the other, and at the end the right one."""
    round_ = await room.round()
    times_ms = []
    wrong = [guess for guess in permutations(round_.keyboard, 4) if guess != round_.secret]
    for guess in [*wrong[::8], round_.secret]:
        started = time.perf_counter()
        answer = await client.post("guess", round=round_.id, guess=guess)
        times_ms.append(1_000 * (time.perf_counter() - started))
        assert answer.status_code == 200, answer.text
        await asyncio.sleep(0.02)
    typer.echo(f"press to score, {len(times_ms)} guesses: {percentiles(times_ms)}")


async def measure_drawing(address: str, room: Room, size: str, played: int) -> None:
    """Post guesses to a round that a browser shows and that has ``played`` guesses."""
    await room.post(f"/newgame {size}")
    round_ = await room.round()
    codes = list(permutations(round_.keyboard, round_.size.places))
    codes.remove(round_.secret)
    guesses = iter(random.Random(1).sample(codes, played + DRAWN))

    async def post_guess() -> None:
        player = random.randrange(2, 32)
        await room.post(
            "".join(round_.theme.emoji_of(next(guesses))), Account(player, f"P{player}")
        )

    for _ in range(played):
        await post_guess()
    async with open_browser() as browser:
        page = (await Player.open(browser, address)).page
        devtools = await page.context.new_cdp_session(page)
        await devtools.send("Performance.enable", {"timeDomain": "threadTicks"})

        async def read_busy_ms() -> float:
            answer = await devtools.send("Performance.getMetrics")
            values = {metric["name"]: float(metric["value"]) for metric in answer["metrics"]}
            return 1_000 * values["ThreadTime"]

        times_ms = []
        await asyncio.sleep(DRAWING_S)
        before_ms = await read_busy_ms()
        await asyncio.sleep(DRAWING_S)
        clock_ms = await read_busy_ms() - before_ms  # the countdown uses CPU even when idle
        for _ in range(DRAWN):
            before_ms = await read_busy_ms()
            await post_guess()
            await asyncio.sleep(DRAWING_S)
            times_ms.append(await read_busy_ms() - before_ms - clock_ms)
    typer.echo(f"the browser after guess {played} of a round {size}: {percentiles(times_ms)}")
    await room.post(await room.secret())

    async def has_ended() -> bool:
        return (await room.round()).over_ms is not None

    await wait_until(has_ended, "the next round can begin")


async def measure_watchers(http: httpx.AsyncClient, room: Room, pid: int) -> None:
    """Watch the event stream over raw connections, which use little CPU here."""
    host = http.base_url.host
    authorization = http.headers["authorization"]
    request = f"GET /page/stream HTTP/1.1\r\nhost: {host}\r\nauthorization: {authorization}\r\n\r\n"
    received = [0] * WATCHERS

    async def watch(number: int) -> None:
        reader, writer = await asyncio.open_connection(host, http.base_url.port)
        writer.write(request.encode())
        while chunk := await reader.read(65_536):
            received[number] += chunk.count(b"data:")

    watching = [asyncio.create_task(watch(number)) for number in range(WATCHERS)]
    await wait_until(
        lambda: min(received) >= 2, "every watcher has the token and a state", timeout_ms=60_000
    )
    waits_ms = []
    guesses = 0
    received_before = sum(received)
    busy_before_s = read_cpu_s(pid)
    began_s = time.monotonic()
    while (passed_s := time.monotonic() - began_s) < WATCHED_S:
        await room.post(await room.wrong(guesses), Account(2 + guesses % 50, f"P{guesses % 50}"))
        guesses += 1
        started = time.perf_counter()
        await http.get("")
        waits_ms.append(1_000 * (time.perf_counter() - started))
        await asyncio.sleep(max(0, guesses / 10 - passed_s))
    cores = (read_cpu_s(pid) - busy_before_s) / passed_s
    states = (sum(received) - received_before) / WATCHERS / passed_s
    rate = f"{guesses / passed_s:.0f} guesses and {states:.1f} states a second"
    typer.echo(f"{WATCHERS} watchers, {rate}: {cores:.2f} of a core")
    typer.echo(f"other requests meanwhile: {percentiles(waits_ms)}")
    for task in watching:
        task.cancel()


async def measure_slow_network(address: str) -> None:
    """Load the Mini App over slow 3G, with an empty cache each time."""
    slow_3g = {
        "offline": False,
        "latency": 400,
        "downloadThroughput": 50_000,
        "uploadThroughput": 50_000,
    }
    times_s = []
    async with open_browser() as browser:
        for _ in range(5):
            context = await browser.new_context(**PHONE)
            page = await context.new_page()
            network = await context.new_cdp_session(page)
            await network.send("Network.enable")
            await network.send("Network.emulateNetworkConditions", slow_3g)
            started = time.perf_counter()
            await page.goto(address, wait_until="commit")
            await page.wait_for_selector("#keyboard button")
            times_s.append(time.perf_counter() - started)
            await context.close()
    typer.echo(f"playable on slow 3G after {sorted(times_s)[2]:.1f} s")


def percentiles(times_ms: list[float]) -> str:
    times_ms.sort()
    median = times_ms[len(times_ms) // 2]
    slow = times_ms[len(times_ms) * 99 // 100]
    return f"p50 {median:.1f} ms, p99 {slow:.1f} ms"


if __name__ == "__main__":
    configure_logs("warning", "console")
    if arguments := sys.argv[1:]:
        run_until_signal(lambda stop: serve(arguments[0], arguments[1], stop))
    else:
        with (
            tempfile.TemporaryDirectory() as data_dir,
            redis_server(load_settings(Path(data_dir))) as (server_url, _),
        ):
            run_until_signal(lambda stop: measure(data_dir, server_url, stop))
