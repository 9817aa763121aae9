"""A Bot API client for the fake Telegram."""

from functools import partial

from telegram import Bot
from telegram.request import HTTPXRequest


def connect(url: str, token: str) -> Bot:
    """Return a client with a very long timeout. It skips loading certificates to save 0.2 s."""
    build = partial(
        HTTPXRequest, read_timeout=600, httpx_kwargs={"verify": False, "trust_env": False}
    )
    request = build()
    poll = build()
    return Bot(token, base_url=f"{url}/bot", request=request, get_updates_request=poll)
