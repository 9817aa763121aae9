"""Jinja setup and template helpers."""

import base64
import hashlib
import time
from collections import defaultdict, deque
from collections.abc import Callable
from functools import cache
from typing import Final

from jinja2 import Environment, PackageLoader, StrictUndefined

from bot.texts.operators import format_age, format_time, format_title, format_values

_WINDOW_S: Final = 60


class Trends:
    """The values of the last minute, for the plots on an open page."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._samples: dict[str, deque[tuple[float, int]]] = defaultdict(deque)

    def extend_line(self, figure: str, value: int) -> list[tuple[float, float]]:
        """Add a value, and return the points in a 100 by 100 box whose right edge is now."""
        now_s = self._clock()
        samples = self._samples[figure]
        samples.append((now_s, value))
        while samples[0][0] < now_s - _WINDOW_S:
            samples.popleft()
        highest = max(1, *(each for _, each in samples))
        points = []
        for at_s, each in samples:
            x = 100 - 100 * (now_s - at_s) / _WINDOW_S
            y = 100 - 100 * each / highest
            points.append((round(x, 1), round(y, 1)))
        return points


@cache
def load_templates() -> Environment:
    templates = Environment(
        loader=PackageLoader("bot.web.console"),
        autoescape=True,
        undefined=StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
        auto_reload=False,
    )
    templates.filters.update(
        age=format_age,
        time=format_time,
        chat_title=format_title,
        values=format_values,
        number="{:,}".format,
        percent="{:.1%}".format,
        counted=_format_count,
    )
    return templates


def hash_style(templates: Environment) -> str:
    """Hash the style for the Content-Security-Policy. It is inline, which saves a request."""
    style = templates.get_template("style.css").render()
    digest = hashlib.sha256(style.encode()).digest()
    return f"sha256-{base64.b64encode(digest).decode()}"


def _format_count(count: int, singular: str, plural: str) -> str:
    noun = singular if count == 1 else plural
    return f"{count:,} {noun}"
