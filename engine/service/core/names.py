"""Applies ``read_shown_names`` to guesses, and updates open views when its result changes."""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from engine.game.messages import BoardUpdate, GuessResult, Message
from engine.game.model import ListedGuess
from engine.ids import ChatId, PlayerId, RoundId
from engine.service.core.context import Services
from engine.service.core.work import UnitOfWork
from engine.store import names, rounds
from engine.store.guesses import BoardGuesses
from engine.store.statements import Connection

_Names = Mapping[PlayerId, str]


async def hide_in_guesses(
    sql: Connection, round_id: RoundId, guesses: Sequence[ListedGuess]
) -> list[ListedGuess]:
    """Return the guesses of a round, each with the name that may be shown."""
    shown = await names.read_shown_names(sql, round_id, {guess.player_id for guess in guesses})
    return [_rename_guess(guess, shown) for guess in guesses]


async def hide_on_board(
    services: Services, round_id: RoundId, board: BoardGuesses, results: Sequence[GuessResult]
) -> tuple[BoardGuesses, list[GuessResult]]:
    """Return the guesses of a board and its unsent scores, with the names that may be shown."""
    listed = filter(None, (*board.latest, board.best, board.marked))
    player_ids = {guess.player_id for guess in listed} | _list_players(results)
    async with services.database.reading() as sql:
        shown = await names.read_shown_names(sql, round_id, player_ids)
    renamed = board._replace(
        latest=[_rename_guess(guess, shown) for guess in board.latest],
        best=board.best and _rename_guess(board.best, shown),
        marked=board.marked and _rename_guess(board.marked, shown),
    )
    return renamed, [_rename_result(result, shown) for result in results]


async def hide_in_replies(services: Services, replies: Sequence[Message]) -> list[Message]:
    """Return replies, with the names that may be shown in those that are scores."""
    by_round = defaultdict(list)
    for reply in replies:
        if isinstance(reply, GuessResult) and reply.round_id is not None:
            by_round[reply.round_id].append(reply)
    shown: dict[RoundId | None, _Names] = {}
    for round_id, results in by_round.items():
        async with services.database.reading() as sql:
            shown[round_id] = await names.read_shown_names(sql, round_id, _list_players(results))
    renamed = list(replies)
    for index, reply in enumerate(replies):
        if isinstance(reply, GuessResult) and reply.round_id in shown:
            renamed[index] = _rename_result(reply, shown[reply.round_id])
    return renamed


async def refresh_name(work: UnitOfWork, tg_user_id: int, chat_id: ChatId | None = None) -> None:
    """Update the boards and Mini Apps that list a user, in one group or in all."""
    for room, open_round in await rounds.find_rooms_showing(work.sql, tg_user_id, chat_id):
        work.room_ids_to_refresh.add(room.id)
        if open_round is not None:
            work.send(room, BoardUpdate())


def _list_players(results: Iterable[GuessResult]) -> set[PlayerId]:
    return {each.guess.player_id for result in results for each in (result, *result.earlier)}


def _rename_guess(guess: ListedGuess, shown: _Names) -> ListedGuess:
    return guess._replace(name=shown[guess.player_id])


def _rename_result(result: GuessResult, shown: _Names) -> GuessResult:
    guess = replace(result.guess, name=shown[result.guess.player_id])
    earlier = tuple(_rename_result(each, shown) for each in result.earlier)
    return replace(result, guess=guess, earlier=earlier)
