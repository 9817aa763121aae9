"""Draws and stores a new round, for /newgame and for game nights."""

from typing import Final, NamedTuple

from engine.game.model import Room, Round
from engine.game.rules import SIZES, Size, draw
from engine.game.themes import THEMES, Theme
from engine.ids import ROUND, RoundId
from engine.service.core.work import UnitOfWork
from engine.store import digests, rounds
from engine.store.statements import Connection

_DEFAULT_MINUTES: Final = {"easy": 10, "normal": 20, "classic": 30}
"""Default round duration for each size, chosen to be long enough for a single player."""
MAX_MINUTES_OF_MEMBERS: Final = 60


class Choices(NamedTuple):
    """Options for a new round. None selects the default size, theme or duration."""

    size: Size | None
    theme: Theme | None
    minutes: int | None
    are_explicit: bool
    """Whether the request named any of these, as opposed to a plain /newgame."""


async def lock_open_round(sql: Connection, room: Room) -> Round | None:
    """Lock and return the open round, if any. The caller must hold the room lock."""
    found = (await rounds.find_open(sql, [room.id])).get(room.id)
    if found is None:
        return None
    round_ = (await rounds.lock(sql, [found.id]))[found.id].round
    return round_ if round_.ended_ms is None else None


async def add_round(work: UnitOfWork, room: Room, round_: Round) -> None:
    """Store a new round. The caller must hold the room and chat locks."""
    await rounds.add(work.sql, round_)
    if not room.is_private:  # its winner may have to be announced on Monday
        await digests.schedule(work.sql, room.chat_id, work.calendar_ms)


async def draw_round(
    work: UnitOfWork, room: Room, choices: Choices, *, keeps_duration: bool = False
) -> Round:
    """Generate the next round with a random code. The caller must hold the room lock."""
    last = await rounds.newest_round(work.sql, room.id)
    number = last.number + 1 if last else 1
    previous = await _find_regular_round(work.sql, last)
    size = choices.size or (previous.size if previous else SIZES["easy"])
    themes = list(THEMES.values())
    theme = choices.theme or themes[(number - 1) % len(themes)]
    drawn = draw(theme, size, work.services.rng_for(number))
    minutes = choices.minutes or _DEFAULT_MINUTES[size.name]
    was_extended = previous and previous.minutes > _DEFAULT_MINUTES[previous.size.name]
    if previous and was_extended and keeps_duration and previous.night_id is None:
        minutes = max(minutes, min(previous.minutes, MAX_MINUTES_OF_MEMBERS))
    now_ms = work.now_ms
    return Round(
        id=RoundId(work.services.ids.mint(ROUND)),
        room_id=room.id,
        number=number,
        size=size,
        theme=theme,
        keyboard=drawn.keyboard,
        secret=drawn.secret,
        nonce=drawn.nonce,
        commitment=drawn.commitment,
        opened_ms=now_ms,
        minutes=minutes,
        deadline_ms=now_ms + minutes * 60_000,
    )


async def _find_regular_round(sql: Connection, last: Round | None) -> Round | None:
    """Return the latest regular round, given the newest round of any kind."""
    if last is None or not last.is_daily:
        return last
    return next(iter(await rounds.list_newest_regular(sql, last.room_id, 1)), None)
