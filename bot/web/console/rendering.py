"""Jinja setup and template helpers."""

import base64
import hashlib
from collections import defaultdict, deque
from typing import Final

from jinja2 import Environment, PackageLoader, StrictUndefined

from bot.texts.operators import format_age, format_time, format_title, format_values

_MAX_POINTS: Final = 60


class Trends:
    """Recent values for the sparklines on an open page."""

    def __init__(self) -> None:
        self._values: dict[str, deque[int]] = defaultdict(lambda: deque(maxlen=_MAX_POINTS))

    def extend_line(self, figure: str, value: int) -> str:
        """Add a value, and return the sparkline's SVG points in a 100 by 100 box."""
        values = self._values[figure]
        if not values:
            values.append(value)  # a line needs two points
        values.append(value)
        highest = max(1, *values)
        points = []
        for number, each in enumerate(values):
            x = 100 * number / (len(values) - 1)
            y = 100 - 100 * each / highest
            points.append(f"{x:.1f},{y:.1f}")
        return " ".join(points)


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
