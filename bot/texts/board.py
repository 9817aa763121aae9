"""Renders the board of an open round.

It has eleven lines, so that its buttons don't move while players tap: the title, the task, the
clues, and the latest guesses. Tips fill the lines that are not needed yet. A board grows only if
its answers and clues don't fit.
"""

from collections.abc import Sequence
from typing import Final

from bot.texts import daily, settings_menu
from bot.texts.names import cut, name_html
from bot.texts.translator import Translator, code
from engine.game.messages import ScoredGuess
from engine.game.rules import is_probe
from engine.service.play.views import Board

_LINES: Final = 11
MAX_NAME_ON_BOARD: Final = 9
"""In graphemes. A wrapped line shifts the buttons, and players tap the wrong one."""
_MAX_EMOJI_AFTER_LABEL: Final = 5
"""A longer list of emoji needs a line of its own on a small phone."""


def render_board(
    translator: Translator,
    board: Board,
    latest: Sequence[ScoredGuess],
    heading: str,
    summary: Sequence[str] = (),
) -> str:
    """``heading`` stands above the ``latest`` guesses, and a flood's ``summary`` below them."""
    task = translator.text("board_task", **translator.describe_size(board.size))
    head = [_render_title(translator, board), task]
    foot = [*_list_latest(translator, board, latest, heading), *summary]
    free_lines = _LINES - len(head) - len(foot)
    clues = _list_clues(translator, board, latest, free_lines)
    spare_lines = max(free_lines - len(clues), 0)
    tips = _list_tips(translator, board)[:spare_lines]
    lines = [*head, *tips, *clues, *foot]
    if board.pause is not None:  # nobody taps now, so the buttons may move
        lines.append(settings_menu.render_pause(translator, board.pause))
    return "\n".join(lines)


def _render_title(translator: Translator, board: Board) -> str:
    title = f"{board.theme.emoji[0]} <b>{translator.text('round', number=board.number)}</b>"
    time = translator.render_duration(board.remaining_ms)
    if board.deadline_ms is not None:
        time = translator.render_countdown(board.deadline_ms, board.remaining_ms)
    return f"{title} · {translator.text(f'board_{board.state}', time=time)}"


def _list_latest(
    translator: Translator, board: Board, latest: Sequence[ScoredGuess], heading: str
) -> list[str]:
    if not latest:
        return ["", translator.text("board_empty")]
    newest, *older = latest
    lines = [heading, _render_guess(translator, newest, name_tag="b")]
    lines += [_render_guess(translator, guess) for guess in older]
    if any(is_probe(guess.emoji) and guess.points > board.best[0].points for guess in latest):
        lines.append(translator.text("board_probe"))
    return lines


def _render_guess(translator: Translator, guess: ScoredGuess, name_tag: str = "i") -> str:
    score = translator.render_score(guess.points, len(guess.emoji))
    name = name_html(cut(guess.name, MAX_NAME_ON_BOARD), name_tag)
    return f"{code(guess.emoji)} <b>{score}</b> {name}"


def _list_clues(
    translator: Translator, board: Board, latest: Sequence[ScoredGuess], free_lines: int
) -> list[str]:
    """List the best guess, the marked guess with its marks, and the emoji that are ruled out.

    Free lines go to the legend of the marks, and then to the next best guesses.
    """
    ruled_out = _list_ruled_out(translator, board)
    if len(latest) == 1:  # the round's only guess needs no second line
        return ruled_out
    marked = board.marked.emoji if board.marked else None
    required = {guess for guess in board.best if guess.emoji == marked}
    required.update(board.best[:1])
    spare_lines = free_lines - len(required) - len(ruled_out)
    marks = _list_marks(translator, board, has_room=spare_lines > 1)
    spare_lines = max(spare_lines - len(marks), 0)
    listed = {guess.emoji for guess in (*required, *latest)}
    next_best = [guess for guess in board.best if guess.emoji not in listed]
    shown = required.union(next_best[:spare_lines])
    lines = []
    for guess in board.best:
        if guess in shown:
            lines.append(_render_guess(translator, guess))
        if guess.emoji == marked:
            lines += marks
    return lines + ruled_out


def _list_marks(translator: Translator, board: Board, *, has_room: bool) -> list[str]:
    if board.marked is None:
        return []
    marks = daily.draw_marks(board.marked.marks)
    return [marks, translator.text("marks_legend")] if has_room else [marks]


def _list_ruled_out(translator: Translator, board: Board) -> list[str]:
    if not board.ruled_out:
        return []
    if len(board.ruled_out) <= _MAX_EMOJI_AFTER_LABEL:
        return [translator.text("ruled_out", emoji=code(board.ruled_out))]
    return [translator.text("ruled_out", emoji="").strip(), code(board.ruled_out)]


def _list_tips(translator: Translator, board: Board) -> list[str]:
    """List the tips, the most useful first."""
    size = translator.describe_size(board.size)
    legend = translator.text("marks_legend")
    tips = translator.text("board_tips", **size, legend=legend).split("\n")
    if board.marked is not None:  # the legend stands below the marks
        tips = [tip for tip in tips if tip != legend]
    if translator.guess_by == "letters":  # a terminal has no buttons, and says what to type
        return [] if board.best else tips
    return [translator.text(f"how_to_guess_{translator.guess_by}", **size), *tips]
