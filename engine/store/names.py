"""Decides whose name is shown beside the guesses of a round, in the chat and in the Mini App."""

from collections.abc import Collection
from typing import Final

import sqlalchemy as sa

from engine.game.model import NO_NAME, Ban
from engine.ids import PlayerId, RoundId
from engine.store.bans import hash_account
from engine.store.statements import Connection, is_in, look_up, select_by_key
from engine.store.tables import ID, bans, players, rooms, rounds, standings


def _select_bans_of_round(round_id: sa.ColumnElement[str]) -> sa.Select[tuple[str, str, int]]:
    own_rounds = rounds.alias()  # so that the query can be nested in one that reads rounds
    return (
        sa.select(bans.c.account_hash, bans.c.reason, bans.c.since_ms)
        .join(rooms, look_up(bans.c.chat_id, rooms.c.chat_id))
        .join(own_rounds, look_up(rooms.c.id, own_rounds.c.room_id))
        .where(own_rounds.c.id == round_id)
    )


def has_bans(round_id: sa.ColumnElement[str]) -> sa.Label[bool]:
    """Build the column ``has_bans`` for the chat of a round. Without bans, no name needs hiding."""
    bans_of_round = _select_bans_of_round(round_id).with_only_columns(bans.c.reason)
    first = bans_of_round.limit(1).scalar_subquery()  # for EXISTS, PostgreSQL may hash all bans
    return first.is_not(None).label("has_bans")


_BANS: Final = _select_bans_of_round(sa.bindparam("round_id"))
_LAST_SEQ: Final = select_by_key(
    standings.c.last_seq,
    {standings.c.round_id: sa.bindparam("round_id", type_=ID), standings.c.player_id: players.c.id},
)
_SELECT_PLAYERS: Final = sa.select(
    players.c.id,
    players.c.tg_user_id,
    players.c.name,
    _LAST_SEQ.label("last_seq"),
    has_bans(sa.bindparam("round_id")),
).where(is_in(players.c.id, "player_ids"))
_SELECT_BANS: Final = _BANS.where(is_in(bans.c.account_hash, "hashes"))


async def read_shown_names(
    sql: Connection, round_id: RoundId, player_ids: Collection[PlayerId]
) -> dict[PlayerId, str]:
    """Return the name to show for each player: ``NO_NAME`` if ignored, muted, departed or deleted.

    A player who has guessed since leaving is named, because Telegram doesn't report every return.
    """
    names = dict.fromkeys(player_ids, NO_NAME)
    if not names:
        return names
    parameters = {"round_id": round_id, "player_ids": list(names)}
    rows = (await sql.execute(_SELECT_PLAYERS, parameters)).all()
    names |= {row.id: row.name for row in rows}
    if not any(row.has_bans for row in rows):
        return names
    by_hash = {hash_account(row.tg_user_id): row for row in rows}
    for ban in await sql.execute(_SELECT_BANS, {"round_id": round_id, "hashes": list(by_hash)}):
        player = by_hash[ban.account_hash]
        last_guess_ms = (player.last_seq or 0) // 1_000
        if ban.reason != Ban.DEPARTED or last_guess_ms <= ban.since_ms:
            names[player.id] = NO_NAME
    return names
