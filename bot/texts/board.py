"""Renders the board of an open round.

It always has nine lines, so that its buttons don't move while players tap: the title, the task,
six lines of clues, and the last guess. Tips fill the lines that the clues don't need yet.
"""

from typing import Final

from bot.texts import daily, settings_menu
from bot.texts.names import cut, name_html
from bot.texts.translator import Translator, code
from engine.game.messages import ScoredGuess
from engine.service.play.views import BOARD_ROWS, Board

MAX_NAME_ON_BOARD: Final = 12
"""In graphemes. A wrapped line shifts the buttons, and players tap the wrong one."""
_MAX_EMOJI_AFTER_LABEL: Final = 7
"""A longer list of emoji needs a line of its own on a small phone."""


def render_board(translator: Translator, board: Board, last_line: str) -> str:
    clues = _list_clues(translator, board)
    tips = _list_tips(translator, board)[: BOARD_ROWS - len(clues)]
    task = translator.text("board_task", **translator.describe_size(board.size))
    lines = [_render_title(translator, board), task, *tips, *clues, last_line]
    if board.pause is not None:  # nobody taps now, so the buttons may move
        lines.append(settings_menu.render_pause(translator, board.pause))
    return "\n".join(lines)


def _render_title(translator: Translator, board: Board) -> str:
    title = f"{board.theme.emoji[0]} <b>{translator.text('round', number=board.number)}</b>"
    time = translator.render_duration(board.remaining_ms)
    if board.deadline_ms is not None:
        time = translator.render_countdown(board.deadline_ms, board.remaining_ms)
    return f"{title} · {translator.text(f'board_{board.state}', time=time)}"


def _list_clues(translator: Translator, board: Board) -> list[str]:
    """List the best guesses, the marks below their guess, and the emoji that are ruled out."""
    ruled_out = _list_ruled_out(translator, board)
    lines = []
    for guess in _choose_guesses(board, BOARD_ROWS - len(ruled_out)):
        score = translator.render_score(guess.points, board.size.places)
        name = name_html(cut(guess.name, MAX_NAME_ON_BOARD), "i")
        lines.append(f"{code(guess.emoji)} <b>{score}</b> {name}")
        if board.marked is not None and board.marked.emoji == guess.emoji:
            lines.append(daily.draw_marks(board.marked.marks))
    return lines + ruled_out


def _choose_guesses(board: Board, lines: int) -> list[ScoredGuess]:
    """Choose the best guesses that fit. The marked guess is always shown, and takes two lines."""
    if board.marked is None:
        return list(board.best[:lines])
    others = [guess for guess in board.best if guess.emoji != board.marked.emoji]
    hidden = others[lines - 2 :]
    return [guess for guess in board.best if guess not in hidden]


def _list_ruled_out(translator: Translator, board: Board) -> list[str]:
    if not board.ruled_out:
        return []
    if len(board.ruled_out) <= _MAX_EMOJI_AFTER_LABEL:
        return [translator.text("ruled_out", emoji=code(board.ruled_out))]
    return [translator.text("ruled_out", emoji="").strip(), code(board.ruled_out)]


def _list_tips(translator: Translator, board: Board) -> list[str]:
    """List the tips, the most useful first."""
    size = translator.describe_size(board.size)
    tips = translator.text("board_tips", **size).split("\n")
    if translator.guess_by == "letters":  # a terminal has no buttons, and says what to type
        return [] if board.best else tips
    return [translator.text(f"how_to_guess_{translator.guess_by}", **size), *tips]
