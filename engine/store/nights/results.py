"""Reads who has played and won on a game night, from the rounds that have its ``night_id``."""

from typing import Final, NamedTuple

import sqlalchemy as sa

from engine.game.model import Account
from engine.game.nights import Night
from engine.game.rules import MISS_LIMIT
from engine.ids import PlayerId
from engine.store import bans, daily
from engine.store.statements import Connection
from engine.store.tables import nights, players, rounds, standings

_CHECKED_ROWS: Final = 250
"""The number of top players to check for bans. This exceeds the limit of 200 ignored players."""

_ROUNDS: Final = nights.join(
    rounds, (rounds.c.room_id == nights.c.room_id) & (rounds.c.night_id == nights.c.id)
)
_IS_TONIGHT: Final = nights.c.id == sa.bindparam("id")
_HAS_ACCOUNT: Final = players.c.tg_user_id > 0  # a deleted player has a negative placeholder
_SELECT_WINS: Final = (
    sa.select(players.c.id, players.c.name, sa.func.count())
    .select_from(_ROUNDS.join(players, players.c.id == rounds.c.winner_id))
    .where(_IS_TONIGHT, _HAS_ACCOUNT, rounds.c.winner_misses < MISS_LIMIT)
    .where(rounds.c.ended_ms.between(nights.c.starts_ms, nights.c.ends_ms))
    .group_by(players.c.id)
    .order_by(sa.func.count().desc(), sa.func.max(rounds.c.number))
)
_COUNT_PLAYERS: Final = (
    sa.select(sa.func.count(standings.c.player_id.distinct()))
    .select_from(_ROUNDS.join(standings))
    .where(_IS_TONIGHT)
)
_SELECT_PREVIOUS_PLAYERS: Final = (
    sa.select(players.c.id, players.c.tg_user_id, players.c.name)
    .select_from(_ROUNDS.join(standings).join(players, players.c.id == standings.c.player_id))
    .where(nights.c.chat_id == sa.bindparam("chat_id"), ~_IS_TONIGHT)
    .where(_HAS_ACCOUNT, ~daily.is_doubted(players.c.id))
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
    name: str
    rounds: int


async def list_wins(sql: Connection, night: Night) -> list[Wins]:
    """List the winners of a night by rounds won. Whoever reached a number first comes first.

    A win counts if its code was sent during the night, unless the winner guessed blindly, or is
    hidden or deleted.
    """
    wins = [Wins._make(row) for row in await sql.execute(_SELECT_WINS, {"id": night.id})]
    hidden_ids = await bans.find_banned(sql, night.chat_id, [each.player_id for each in wins])
    return [each for each in wins if each.player_id not in hidden_ids]


async def count_players(sql: Connection, night: Night) -> int:
    """Return how many people have guessed in the rounds of a night."""
    return int((await sql.execute(_COUNT_PLAYERS, {"id": night.id})).scalar_one())


async def list_previous_players(sql: Connection, night: Night) -> list[Account]:
    """List the players of the chat's previous night, the best first, unless hidden or deleted."""
    parameters = {"chat_id": night.chat_id, "id": night.id}
    rows = (await sql.execute(_SELECT_PREVIOUS_PLAYERS, parameters)).all()
    hidden_ids = await bans.find_banned(sql, night.chat_id, [row.id for row in rows])
    return [Account(row.tg_user_id, row.name) for row in rows if row.id not in hidden_ids]
