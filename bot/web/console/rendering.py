"""Jinja setup and template helpers."""

import base64
import hashlib
from functools import cache

from jinja2 import Environment, PackageLoader, StrictUndefined

from bot.texts import operators
from bot.web.console.trends import WINDOW_S, Point
from bot.web.logo import LOGO_URL
from engine.game.model import LIMITS
from engine.service.core.queues.limits import SCORING_BATCH


def place_points(history: list[Point], current: float, min_top: float) -> list[tuple[float, float]]:
    """Convert the last minute of samples and the current value to 100x100 SVG coordinates.

    The current value is at the right edge. The y-axis runs from zero to the largest value or
    ``min_top``, whichever is greater.
    """
    recent = [point for point in history if point.age_s <= WINDOW_S]
    recent.append(Point(age_s=0, value=current))
    highest = max(point.value for point in recent)
    top = max(highest, min_top) or 1
    positions = []
    for point in recent:
        x = 100 - 100 * point.age_s / WINDOW_S
        y = 100 - 100 * point.value / top
        positions.append((round(x, 1), round(y, 1)))
    return positions


@cache
def load_templates() -> Environment:
    """Build the Jinja environment, with autoescaping and errors for undefined variables."""
    templates = Environment(
        loader=PackageLoader("bot.web.console"),
        autoescape=True,
        undefined=StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
        auto_reload=False,
    )
    templates.filters.update(
        age=operators.format_age,
        time=operators.format_time,
        minute=operators.format_minute,
        chat_title=operators.format_title,
        topic=operators.format_topic,
        jobs=operators.describe_jobs,
        stray=operators.describe_stray,
        rates=operators.format_rates,
        source=operators.format_source,
        throttle=operators.describe_throttle,
        values=operators.format_values,
        number="{:,}".format,
        percent="{:.1%}".format,
        counted=operators.format_count,
        totals=operators.describe_totals,
        place_points=place_points,
    )
    templates.globals.update(SCORING_BATCH=SCORING_BATCH, LIMITS=LIMITS, LOGO_URL=LOGO_URL)
    for name in templates.list_templates(["html"]):  # an upgrade may replace the files later
        templates.get_template(name)
    return templates


def hash_style(templates: Environment) -> str:
    """Return the Content-Security-Policy hash of the CSS, which is inlined to save a request."""
    style = templates.get_template("style.css").render()
    digest = hashlib.sha256(style.encode()).digest()
    return f"sha256-{base64.b64encode(digest).decode()}"
