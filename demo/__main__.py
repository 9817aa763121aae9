"""Starts the simulated Telegram, ``codemojex up`` and the demo's page. Ctrl-C stops all three.

With ``--compose``, it joins the bot, the workers and the servers of ``demo/compose.yml`` instead.
"""

import asyncio
import os
import re
import signal
import sys
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from pydantic import SecretStr

from bot.errors import ProgramError
from bot.runtime import startup
from bot.runtime.logs import configure_logs
from bot.runtime.valkey import end_with_this_process, find_running_valkey
from bot.settings import Settings, load_settings
from bot.terminal.browser import open_browser
from bot.web.server import listen, serve
from demo.page import Demo
from testbed.fake_telegram import FakeTelegram

_PORT: Final = 8000
_INHERITED: Final = re.compile(
    r"PATH|HOME|LANG|TMPDIR|(LC|XDG|SSL)_.*|.*_PROXY|CODEMOJEX_VALKEY_SERVER", re.IGNORECASE
)
"""Only these variables reach the bot, so that it never sees a real token or server."""


@asynccontextmanager
async def run_up(telegram: FakeTelegram, home: Path, address: str) -> AsyncIterator[None]:
    """Run ``codemojex up`` in ``home``, where it finds no ``.env``.

    Raises:
        ProgramError: the bot ended before it was ready.
    """
    environment = {name: value for name, value in os.environ.items() if _INHERITED.fullmatch(name)}
    environment |= {
        "TELEGRAM_TOKEN": telegram.token,
        "CODEMOJEX_TELEGRAM_API": telegram.url,
        "CODEMOJEX_LISTEN": address,
        "CODEMOJEX_CALLS_PER_SECOND": "0",
        "CODEMOJEX_LOG_LEVEL": "warning",
        "CODEMOJEX_LOG_FORMAT": "console",
        "no_proxy": "127.0.0.1",
    }
    process = await asyncio.create_subprocess_exec(
        *end_with_this_process(sys.executable, "-m", "bot.cli", "up"),
        cwd=home,
        env=environment,
        stdin=asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE,
        start_new_session=True,  # Ctrl-C must not stop the servers while the page uses them
    )
    assert process.stdout is not None  # noqa: S101 - it is a pipe
    try:
        async for line in process.stdout:
            if b"is ready" in line:
                break
        else:
            raise ProgramError("the bot did not start; its error is above")
        yield
    finally:
        with suppress(ProcessLookupError):
            process.terminate()
        await process.wait()


def find_free_address(port: int = 0) -> str:
    """Return a loopback address with this port, or with another one if it is in use."""
    try:
        with listen(f"127.0.0.1:{port}") as listener:
            return f"127.0.0.1:{listener.getsockname()[1]}"
    except ProgramError:
        return find_free_address()


async def run_alone() -> None:
    async with AsyncExitStack() as stack:
        home = Path(stack.enter_context(TemporaryDirectory(prefix="codemojex-demo-")))
        telegram = await stack.enter_async_context(FakeTelegram(is_unlimited=True))
        console_address = find_free_address(8001)
        await stack.enter_async_context(run_up(telegram, home, console_address))
        token = SecretStr(telegram.token)
        settings = Settings.model_construct(telegram_token=token, data_dir=home / ".data").for_up()
        redis_url = find_running_valkey(settings.data_dir)
        assert redis_url is not None  # noqa: S101 - the bot is ready
        settings = settings.model_copy(update={"redis_url": SecretStr(redis_url)})
        await serve_page(settings, telegram, find_free_address(_PORT), console_address)


async def run_in_compose() -> None:
    everywhere = "0.0.0.0"  # noqa: S104 - Compose publishes the page only on the host's loopback
    async with FakeTelegram(8081, host=everywhere, is_unlimited=True) as telegram:
        await serve_page(load_settings(), telegram, f"{everywhere}:{_PORT}", "127.0.0.1:8001")


async def serve_page(
    settings: Settings, telegram: FakeTelegram, address: str, console_address: str
) -> None:
    assert settings.redis_url is not None  # noqa: S101 - both callers set it
    urls = (settings.redis_url.get_secret_value(), startup.database_url(settings))
    async with startup.open_services(settings, *urls) as services:
        console_url = f"http://{console_address}"
        demo = Demo(services, telegram, console_url, settings.signing_key)
        await demo.open_chats()
        miniapp = await demo.build_miniapp()
        stop = asyncio.Event()
        async with serve(address, demo.build_app(miniapp)) as port:
            url = f"http://127.0.0.1:{port}/"
            print(f"The demo runs at {url} until you press Ctrl-C.", flush=True)  # noqa: T201 - a command's output
            open_browser(url, console_url)
            streaming = asyncio.create_task(miniapp.run(stop))
            try:
                await demo.run()
            finally:
                stop.set()  # an open event stream would delay the server's end
                await streaming


async def main(stop: asyncio.Event) -> None:
    """Cancel the demo at a signal, even while it is starting."""
    asyncio.get_running_loop().add_signal_handler(signal.SIGHUP, stop.set)
    running = asyncio.create_task(run_in_compose() if "--compose" in sys.argv else run_alone())
    stopping = asyncio.create_task(stop.wait())
    stopping.add_done_callback(lambda _: running.cancel())
    with suppress(asyncio.CancelledError):
        await running


if __name__ == "__main__":
    configure_logs("warning", "console")
    print("Starting the bot ...", file=sys.stderr)  # noqa: T201 - a command's output
    try:
        startup.run_until_signal(main)
    except ProgramError as error:
        sys.exit(f"demo: {error}")
