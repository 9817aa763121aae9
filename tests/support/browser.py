"""Devices and a password prompt for browser tests, and helpers for taking screenshots."""

import asyncio
import tempfile
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

from bot.runtime.lifecycle import run_until_signal
from bot.runtime.logs import configure_logs
from bot.runtime.redis_server import redis_server
from bot.settings import Settings, load_settings
from engine.game.model import Round
from testbed.servers.hosting import run_nginx

SCREENS: Final = Path(__file__).parents[2] / "docs" / "screens"
NARROW_PHONE: Final[dict[str, Any]] = {"viewport": {"width": 360, "height": 640}, "has_touch": True}
SHORT_PHONE: Final[dict[str, Any]] = {"viewport": {"width": 360, "height": 600}, "has_touch": True}
SMALL_PHONE: Final[dict[str, Any]] = {"viewport": {"width": 320, "height": 568}, "has_touch": True}
LOGIN: Final[dict[str, Any]] = {"http_credentials": {"username": "olga", "password": "hunter2"}}
HALF_OPEN: Final[dict[str, Any]] = {"viewport": {"width": 320, "height": 400}, "has_touch": True}


@contextmanager
def require_password(address: str) -> Iterator[str]:
    """Yield the address behind nginx with basic authentication, which accepts ``LOGIN``."""
    upstream = urlsplit(address).netloc
    with tempfile.NamedTemporaryFile("w", dir="/tmp") as users:
        print("olga:{PLAIN}hunter2", file=users, flush=True)
        Path(users.name).chmod(0o644)  # nginx may run as another user
        rules = f"auth_basic game; auth_basic_user_file {users.name};"
        rules += f"proxy_set_header Host {upstream}; proxy_pass http://{upstream};"
        with run_nginx(f"location / {{ {rules} }}") as port:
            yield address.replace(upstream, f"127.0.0.1:{port}")


def fill_screens(play: Callable[[Settings, str, asyncio.Event], Coroutine[Any, Any, None]]) -> None:
    """Run ``play``, which saves screenshots to ``SCREENS``, with an embedded Redis."""
    configure_logs("warning", "console")
    SCREENS.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory() as data_dir:
        settings = load_settings(Path(data_dir))
        with redis_server(settings) as (redis_url, _):
            run_until_signal(partial(play, settings, redis_url))


def make_daily_guesses(daily: Round) -> list[tuple[str, ...]]:
    """Three guesses in emoji that get closer to a code of five places, with all kinds of marks."""
    first, second, _, fourth, fifth = daily.secret
    absent = [emoji_id for emoji_id in daily.keyboard if emoji_id not in daily.secret]
    guesses = [
        (fourth, absent[0], absent[1], absent[2], fifth),
        (absent[3], fourth, first, second, fifth),
        (second, first, absent[0], fourth, fifth),
    ]
    return [daily.theme.emoji_of(guess) for guess in guesses]
