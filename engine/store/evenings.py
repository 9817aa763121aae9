"""Reads who has played and won on a game night, from the rounds that share its ``night_id``."""

from typing import Final, NamedTuple

import sqlalchemy as sa

from engine.game.model import Account, Room
from engine.ids import PlayerId, RoundId
from engine.store import bans, daily
from engine.store.statements import Connection
from engine.store.tables import players, rooms, rounds, standings

_CHECKED_ROWS: Final = 250
"""The number of top players to check for bans. This exceeds the limit of 200 ignored players."""

_IS_OF_NIGHT: Final = (rounds.c.room_id == sa.bindparam("room_id")) & (
    rounds.c.night_id == sa.bindparam("night_id")
)
_SELECT_WINS: Final = (
    sa.select(rounds.c.winner_id, sa.func.count())
    .where(_IS_OF_NIGHT, rounds.c.winner_id.is_not(None))
    .group_by(rounds.c.winner_id)
    .order_by(sa.func.count().desc(), sa.func.max(rounds.c.number))
)
_COUNT_PLAYERS: Final = (
    sa.select(sa.func.count(standings.c.player_id.distinct())).join(rounds).where(_IS_OF_NIGHT)
)
_EARLIER_NIGHT_ID: Final = (
    sa.select(sa.func.max(rounds.c.night_id))
    .where(rounds.c.room_id == rooms.c.id, rounds.c.night_id < sa.bindparam("night_id"))
    .scalar_subquery()
    .label("night_id")
)
_SELECT_EARLIER_NIGHT: Final = (
    sa.select(rooms.c.id.label("room_id"), _EARLIER_NIGHT_ID)
    .where(rooms.c.chat_id == sa.bindparam("chat_id"))
    .order_by(_EARLIER_NIGHT_ID.desc().nulls_last())
    .limit(1)
)
_SELECT_PLAYERS: Final = (
    sa.select(players.c.id, players.c.tg_user_id, players.c.name)
    .select_from(players.join(standings).join(rounds, rounds.c.id == standings.c.round_id))
    .where(_IS_OF_NIGHT, players.c.tg_user_id > 0)  # a deleted player has a negative placeholder
    .where(~daily.is_doubted(players.c.id))
    .group_by(players.c.id)
    .order_by(
        sa.func.count().filter(rounds.c.winner_id == players.c.id).desc(),
        sa.func.sum(standings.c.best_points).desc(),
        players.c.id,
    )
    .limit(_CHECKED_ROWS)
)


class Wins(NamedTuple):
    """How many rounds of a night a player has won."""

    player_id: PlayerId
    rounds: int


async def list_wins(sql: Connection, room: Room, night_id: RoundId) -> list[Wins]:
    """List the winners of a night, by rounds won. Whoever reached a number first comes first."""
    found = await sql.execute(_SELECT_WINS, {"room_id": room.id, "night_id": night_id})
    return [Wins._make(row) for row in found]


async def count_players(sql: Connection, room: Room, night_id: RoundId) -> int:
    """Return how many people have guessed during a night."""
    found = await sql.execute(_COUNT_PLAYERS, {"room_id": room.id, "night_id": night_id})
    return int(found.scalar_one())


async def list_previous_players(sql: Connection, room: Room, night_id: RoundId) -> list[Account]:
    """List the players of the chat's previous night, the best first, unless hidden or deleted."""
    parameters = {"chat_id": room.chat_id, "night_id": night_id}
    previous = (await sql.execute(_SELECT_EARLIER_NIGHT, parameters)).one()
    rows = (await sql.execute(_SELECT_PLAYERS, parameters | previous._asdict())).all()
    hidden_ids = await bans.find_banned(sql, room.chat_id, [row.id for row in rows])
    return [Account(row.tg_user_id, row.name) for row in rows if row.id not in hidden_ids]
