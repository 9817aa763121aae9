"""Queries that find and delete the oldest rows of a chat that stores too many.

Nothing is counted when a guess is stored, so the quotas add no work to scoring. The queries that
look for excess rows read up to a million index entries, so they use ``Database.scan``.
"""

from collections.abc import Collection
from typing import Any, Final, NamedTuple

import sqlalchemy as sa

from engine.ids import ChatId, JobId, RoundId
from engine.store import guesses as guess_store, privacy, rounds as round_store
from engine.store.database import Database
from engine.store.statements import Connection, is_in
from engine.store.tables import guesses, rooms, rounds, standings

_ROUNDS: Final = rooms.join(rounds)


class Sample(NamedTuple):
    """The primary key of a sampled guess or round, and its chat."""

    key: str
    chat_id: ChatId


async def sample_guess(sql: Connection, after: str, offset: int) -> Sample | None:
    """Return the guess that is ``offset`` rows beyond the job ID ``after``, if there is one."""
    return await _sample(sql, guesses.c.job_id, _ROUNDS.join(guesses), after, offset)


async def sample_round(sql: Connection, after: str, offset: int) -> Sample | None:
    """Return the round that is ``offset`` rows beyond the round ID ``after``, if there is one."""
    return await _sample(sql, rounds.c.id, _ROUNDS, after, offset)


async def _sample(
    sql: Connection, key: sa.Column[Any], tables: sa.Join, after: str, offset: int
) -> Sample | None:
    later = sa.select(key).where(key > after).order_by(key).correlate(None)
    is_sampled = key == later.offset(offset).limit(1).scalar_subquery()
    query = sa.select(key, rooms.c.chat_id).select_from(tables).where(is_sampled)
    row = (await sql.execute(query)).first()
    return None if row is None else Sample._make(row)


def count_batch(quota: int) -> int:
    """Return the most rows that one search for excess rows finds."""
    return quota // 10


async def find_excess_guesses(database: Database, chat_id: ChatId, quota: int) -> list[JobId]:
    """Find a batch of a chat's guesses that are older than its newest ``quota``.

    The attempts in daily puzzles and the guesses that an open round highlights are kept.
    """
    of_chat = _select_in_chat(guesses.c.seq, _ROUNDS.join(guesses), chat_id)
    last_seq = await database.scan(_select_last_excess(of_chat, quota))
    if last_seq is None:
        return []
    async with database.reading() as sql:
        kept_seqs = await _list_highlighted_seqs(sql, chat_id)
    excess = of_chat.with_only_columns(guesses.c.job_id).where(
        guesses.c.seq <= last_seq,
        guesses.c.seq.not_in(kept_seqs),
        rounds.c.day.is_(None) | ~guesses.c.is_counted,
    )
    return list(map(JobId, await database.scan_ids(excess.limit(count_batch(quota)))))


async def _list_highlighted_seqs(sql: Connection, chat_id: ChatId) -> list[int]:
    room_ids = await round_store.find_open_rooms(sql, chat_id)
    seqs = []
    for round_ in (await round_store.find_open(sql, room_ids)).values():
        seqs += [guess.seq for guess in await guess_store.list_leading_and_marked(sql, round_)]
    return seqs


async def find_excess_rounds(
    database: Database, chat_id: ChatId, quota: int, standings_quota: int
) -> list[RoundId]:
    """Find a batch of a chat's oldest rounds, if it has too many rounds or standings.

    Open rounds and daily puzzles are kept.
    """
    of_chat = _select_in_chat(rounds.c.id, _ROUNDS, chat_id)
    standings_of_chat = _select_in_chat(standings.c.round_id, _ROUNDS.join(standings), chat_id)
    last_id = max(
        await database.scan(_select_last_excess(of_chat, quota)) or "",
        await database.scan(_select_last_excess(standings_of_chat, standings_quota)) or "",
    )
    if not last_id:
        return []
    excess = of_chat.where(
        rounds.c.id <= last_id, rounds.c.ended_ms.is_not(None), rounds.c.day.is_(None)
    )
    return list(map(RoundId, await database.scan_ids(excess.limit(count_batch(quota)))))


def _select_in_chat(column: sa.Column[Any], tables: sa.Join, chat_id: ChatId) -> sa.Select[Any]:
    return sa.select(column).select_from(tables).where(rooms.c.chat_id == chat_id)


def _select_last_excess(ages: sa.Select[Any], quota: int) -> sa.Select[Any]:
    """Select a value of ``ages`` that at least ``quota`` rows follow, or NULL if there is none.

    This reads only a batch beyond the quota, however large the chat is. It is a single statement,
    so that the deletions of another process can't invalidate the count.
    """
    read = ages.limit(quota + count_batch(quota))
    count = sa.func.count()
    excess = sa.select(sa.case((count > quota, count - quota), else_=0)).select_from(
        read.subquery()
    )
    (age,) = read.subquery().c
    oldest = sa.select(age.label("age")).order_by(age).limit(excess.scalar_subquery()).subquery()
    return sa.select(sa.func.max(oldest.c.age))


async def delete_guesses(sql: Connection, job_ids: Collection[JobId]) -> None:
    """Delete guesses. The totals of their rounds and players are unaffected."""
    deletion = sa.delete(guesses).where(is_in(guesses.c.job_id, "ids"))
    await sql.execute(deletion, {"ids": list(job_ids)})


async def delete_some_rounds(sql: Connection, round_ids: Collection[RoundId]) -> bool:
    """Delete a batch of the rows of these rounds. Return False if none remain."""
    return await privacy.delete_some_rounds(sql, rounds.c.id.in_(round_ids))
