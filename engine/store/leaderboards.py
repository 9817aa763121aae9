"""Leaderboard queries. Running totals keep reads fast regardless of the number of rounds."""

from collections.abc import Collection
from dataclasses import replace
from itertools import product
from typing import Final

import sqlalchemy as sa

from engine.game.days import local_week_of, week_of
from engine.game.messages import Winner
from engine.game.model import NO_NAME, Round
from engine.game.rules import count_daily_stars
from engine.ids import ChatId, PlayerId
from engine.store import bans, daily
from engine.store.statements import Connection, Insert, Insertion, insert_rows, is_in
from engine.store.tables import chats, leaderboards, players

# Week numbers count from 1970, so 0 and -1 are free to use as sentinels for all-time totals.
ALL_TIME: Final = 0
"""The sentinel ``week`` value for the all-time leaderboard."""
_ALL_TIME_WITH_SOLO_ROUNDS: Final = -1
"""The sentinel ``week`` value for the all-time total shown by /me, which includes solo rounds."""
_CHECKED_ROWS: Final = 250
"""The number of top players to check for bans. This exceeds the limit of 200 ignored players."""
_ENTRIES: Final = sa.select(
    leaderboards.c.player_id, leaderboards.c.wins, leaderboards.c.stars
).where(
    leaderboards.c.chat_id == sa.bindparam("chat_id"), leaderboards.c.week == sa.bindparam("week")
)
_OWN_ENTRY: Final = _ENTRIES.where(leaderboards.c.player_id == sa.bindparam("player_id"))


async def read_wins(sql: Connection, chat_id: ChatId, player_id: PlayerId) -> int:
    """Return how many rounds a player has won in a chat, including those played alone."""
    parameters = {"chat_id": chat_id, "week": _ALL_TIME_WITH_SOLO_ROUNDS, "player_id": player_id}
    entry = (await sql.execute(_OWN_ENTRY, parameters)).first()
    return entry.wins if entry else 0


_SELECT_TIME_ZONE: Final = (
    sa.select(sa.func.coalesce(daily.PLAYER_ZONE, chats.c.time_zone))
    # This join only matches private chats, where the chat ID equals the user ID.
    .select_from(chats.outerjoin(players, players.c.tg_user_id == chats.c.tg_chat_id))
    .where(chats.c.id == sa.bindparam("chat_id"))
)


async def read_time_zone(sql: Connection, chat_id: ChatId) -> str:
    """Return the IANA time zone of an existing chat. Private chats use the player time zone."""
    return str((await sql.execute(_SELECT_TIME_ZONE, {"chat_id": chat_id})).scalar_one())


async def read_week(sql: Connection, chat_id: ChatId, calendar_ms: int) -> int:
    """Return the week number for a timestamp in the chat's time zone."""
    return local_week_of(calendar_ms, await read_time_zone(sql, chat_id))


_RANKED: Final = _ENTRIES.order_by(leaderboards.c.stars.desc(), leaderboards.c.player_id)
_CHECKED: Final = _RANKED.limit(_CHECKED_ROWS)
_IS_VISIBLE: Final = ~is_in(leaderboards.c.player_id, "hidden_ids")
_LEADERS: Final = _RANKED.where(_IS_VISIBLE).limit(sa.bindparam("limit", type_=sa.Integer))
_SHOWN: Final = sa.union(_LEADERS.subquery().select(), _OWN_ENTRY).subquery()
_AHEAD: Final = _ENTRIES.with_only_columns(sa.func.count()).where(
    leaderboards.c.stars > _SHOWN.c.stars, _IS_VISIBLE
)
_TIED: Final = _ENTRIES.with_only_columns(sa.func.count()).where(
    leaderboards.c.stars == _SHOWN.c.stars, _IS_VISIBLE
)
_NAME: Final = sa.select(players.c.name).where(players.c.id == _SHOWN.c.player_id)
_SELECT_WINNERS: Final = sa.select(
    _AHEAD.label("ahead"),
    _TIED.label("tied"),
    _NAME.label("name"),
    daily.is_doubted(_SHOWN.c.player_id).label("is_doubted"),
    _SHOWN,
).order_by(_SHOWN.c.stars.desc(), _SHOWN.c.player_id)


async def list_winners(
    sql: Connection, chat_id: ChatId, week: int, requester_id: PlayerId | None, limit: int = 3
) -> tuple[Winner, ...]:
    """List the ``limit`` players with the most stars in a week, plus the requesting player.

    Other players who are ignored, muted or have left the chat are excluded from the ranking. Those
    who may have left unnoticed are listed without their name.
    """
    table = {"chat_id": chat_id, "week": week}
    leaders = await sql.execute(_CHECKED, table)
    others = [row.player_id for row in leaders if row.player_id != requester_id]
    hidden_ids = await bans.find_banned(sql, chat_id, others)
    shown = {"player_id": requester_id, "hidden_ids": list(hidden_ids), "limit": limit}
    rows = (await sql.execute(_SELECT_WINNERS, table | shown)).all()
    winners = []
    for row in rows:
        name = NO_NAME if row.is_doubted and row.player_id != requester_id else row.name
        winners.append(Winner(row.ahead + 1, name, row.stars, player_id=row.player_id))
    if len(rows) >= limit:
        last_leader = rows[limit - 1]
        listed = sum(row.stars >= last_leader.stars for row in rows)
        unlisted = last_leader.ahead + last_leader.tied - listed
        last_tied = listed - 1
        winners[last_tied] = replace(winners[last_tied], unlisted_ties=unlisted)
    return tuple(winners)


async def count_win(
    sql: Connection, chat_id: ChatId, round_: Round, winner_id: PlayerId, calendar_ms: int
) -> None:
    """Record a win. It only counts for the leaderboards if it earned a star."""
    weeks = [_ALL_TIME_WITH_SOLO_ROUNDS]
    if round_.stars and not round_.is_daily:  # see ``count_daily_win``
        this_week = await read_week(sql, chat_id, calendar_ms)
        weeks += [ALL_TIME, this_week]
    await _add_wins(sql, [chat_id], winner_id, weeks, round_.stars)


async def count_daily_win(
    sql: Connection, chat_ids: Collection[ChatId], player_id: PlayerId, day: int, guess_count: int
) -> None:
    """Add a solved daily puzzle to the leaderboards of one or more chats."""
    weeks = [ALL_TIME, week_of(day)]
    await _add_wins(sql, chat_ids, player_id, weeks, count_daily_stars(guess_count))


async def _add_wins(
    sql: Connection,
    chat_ids: Collection[ChatId],
    player_id: PlayerId,
    weeks: Collection[int],
    stars: int,
) -> None:
    rows = [
        {"chat_id": chat_id, "player_id": player_id, "week": week, "wins": 1, "stars": stars}
        for chat_id, week in product(chat_ids, weeks)
    ]
    await insert_rows(sql, leaderboards, rows, _add_win)


def _add_win(insertion: Insert) -> Insertion:
    changes = {
        "wins": leaderboards.c.wins + 1,
        "stars": leaderboards.c.stars + insertion.excluded.stars,
    }
    return insertion.on_conflict_do_update(
        index_elements=["chat_id", "week", "player_id"], set_=changes
    )
