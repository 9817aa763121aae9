"""Records the end of a round, and builds its round-over message."""

from dataclasses import replace
from typing import Final

import structlog

from engine import redis_keys
from engine.game import messages
from engine.game.model import NO_NAME, Room, Round
from engine.game.rules import next_size
from engine.ids import PlayerId
from engine.service.admin.pause import read_ongoing_pause
from engine.service.core.hints import claim_hint
from engine.service.core.work import UnitOfWork
from engine.service.play.nights.steps import follow_round
from engine.store import (
    daily as daily_store,
    guesses,
    leaderboards,
    names,
    players,
    rooms as room_store,
    rounds,
)

_REVEALED_PLAYERS: Final = 10

_log = structlog.get_logger(__name__)


async def end_round(
    work: UnitOfWork,
    round_: Round,
    reason: messages.EndReason,
    at_ms: int,
    *,
    winner_id: PlayerId | None = None,
    winner_name: str | None = None,
) -> messages.RoundOver:
    """End a round as of ``at_ms``, and return the round-over message without sending it.

    The caller must hold the round lock and have stored all guesses.
    """
    ended_ms = max(at_ms, round_.opened_ms)
    calendar_ms = work.services.clock.to_calendar(ended_ms)
    stopper = await players.find_account(work.sql, round_.stopper_id if reason == "ended" else None)
    round_ = await rounds.close(work.sql, round_.id, ended_ms, winner_id)
    room = await room_store.get(work.sql, round_.room_id)
    if winner_id is not None:
        await leaderboards.count_win(work.sql, room.chat_id, round_, winner_id, calendar_ms)
    if room.paused_by_chat:  # whether the queue is paused depends on the open round
        work.room_ids_to_sync.add(room.id)
    best = await guesses.find_best_players(work.sql, round_.id, _REVEALED_PLAYERS)
    player_ids = {each.player_id for each in best if each.player_id}  # the winner is the first
    shown = await names.read_shown_names(work.sql, round_.id, player_ids)
    hidden_ids = {player_id for player_id, name in shown.items() if name == NO_NAME}
    is_winner_hidden = winner_id in hidden_ids
    if not room.is_private:
        await daily_store.end_doubts(work.sql, room.chat_id, round_.id, work.calendar_ms)
    tonight, next_night = await follow_round(work, room, round_, ended_ms)
    week_leaders: tuple[messages.Winner, ...] = ()
    if round_.player_count > 1 and tonight is None:
        week_leaders = await _list_leader_and_winner(
            work, room, None if is_winner_hidden else winner_id, calendar_ms
        )
    pause = await read_ongoing_pause(work.sql, room, work.services.clock)
    work.services.metrics.round_guesses.labels(round_.size.name, reason).observe(round_.guess_count)
    _log.info("round_over", room_id=round_.room_id, round_id=round_.id, reason=reason)
    suggests_daily = not (tonight or next_night) and await _claim_daily_hint(work, room, round_)
    return messages.RoundOver(
        reason=reason,
        winner=NO_NAME if is_winner_hidden else winner_name,
        player_id=winner_id,
        secret=round_.theme.emoji_of(round_.secret),
        guesses=round_.guess_count,
        duration_ms=round_.time_played_ms(ended_ms),
        players=tuple(
            replace(each, name=NO_NAME) if each.player_id in hidden_ids else each for each in best
        ),
        player_count=round_.player_count,
        next_size=next_size(round_.size, is_solved=winner_id is not None).name,
        round_id=round_.id,
        week_leaders=week_leaders,
        channel_post_id=room.channel_post_id,
        pause=None if room.is_private else pause,
        had_board=room.has_board_of(round_.id),
        suggests_daily=suggests_daily,
        next_night=next_night,
        tonight=tonight,
        costly_misses=round_.costly_misses,
        name=stopper.name if stopper else None,
        tg_user_id=stopper.tg_user_id if stopper else None,
    )


async def _claim_daily_hint(work: UnitOfWork, room: Room, round_: Round) -> bool:
    if room.is_private or await daily_store.has_played(work.sql, room.chat_id):
        return False
    return await claim_hint(work.services, redis_keys.daily_hint(room.tg_chat_id), round_.id)


async def _list_leader_and_winner(
    work: UnitOfWork, room: Room, winner_id: PlayerId | None, calendar_ms: int
) -> tuple[messages.Winner, ...]:
    """List two rows of this week's table. More would push the winner's name off a small screen."""
    week = await leaderboards.read_week(work.sql, room.chat_id, calendar_ms)
    rows = await leaderboards.list_winners(work.sql, room.chat_id, week, winner_id, limit=1)
    return tuple(replace(row, unlisted_ties=0) for row in rows)
