"""Renders the board of an open round.

An edit must not move the buttons while players tap, so the board keeps its size. It has nine lines:
the title, the task, tips, the marked guess with its marks, the best guess and the latest guesses.
Tips fill the lines that are not needed yet. The task is wider than any guess, so it sets the width.
A board grows only if it answers more guesses than it has room for.
"""

from collections.abc import Sequence
from typing import Final

from bot.texts import daily, settings_menu
from bot.texts.names import EMOJI_PX, cut_to_width, name_html
from bot.texts.translator import Translator, code
from engine.game.messages import ScoredGuess
from engine.game.rules import is_probe
from engine.service.play.views import Board

_CROWN: Final = "👑"
_FLEXIBLE_LINES: Final = 5
"""For tips and guesses. The other lines are the title, the task and the quote."""
_LINE_PX: Final = 205
"""The width of a guess's line without its score, on a phone that is 360 px wide."""
_QUOTE_PX: Final = 19
_CLOCK_PX: Final = 40
"""Telegram draws a message's time at the end of its last line, or adds a line for it."""


def render_board(
    translator: Translator,
    board: Board,
    latest: Sequence[ScoredGuess],
    summary: Sequence[str] = (),
) -> str:
    """``latest`` has the newest guess last. A flood's ``summary`` stands above the guesses."""
    listed = _choose_guesses(board, latest)
    guesses = [*summary, *_list_guesses(translator, board, listed)]
    free_lines = max(_FLEXIBLE_LINES - len(guesses), 0)
    tips = _list_tips(translator, board, listed, free_lines)
    lines = [
        _render_title(translator, board),
        translator.text("board_task", **translator.describe_size(board.size)),
        *tips,
        _render_quote(translator, board),
        *guesses,
    ]
    if translator.guess_by == "letters":
        lines += daily.list_ruled_out(translator, board)
    if board.pause is not None:  # nobody taps now, so the buttons may move
        lines.append(settings_menu.render_pause(translator, board.pause))
    return "\n".join(lines)


def _render_title(translator: Translator, board: Board) -> str:
    title = f"🧩 <b>{translator.text('round', number=board.number)}</b>"
    time = translator.render_duration(board.remaining_ms)
    if board.deadline_ms is not None:
        time = translator.render_countdown(board.deadline_ms, board.remaining_ms)
    return f"{title} · {translator.text(f'board_{board.state}', time=time)}"


def _choose_guesses(board: Board, latest: Sequence[ScoredGuess]) -> list[ScoredGuess]:
    """Return the guesses below the quote: the latest ones, and above them the best one."""
    if not latest:
        return []
    *older, newest = latest
    if board.best is not None and not any(_is_same(guess, board.best) for guess in latest):
        older.insert(0, board.best)
    unmarked = [guess for guess in older if not _is_same(guess, board.marked)]
    return [*unmarked, newest]


def _is_same(guess: ScoredGuess, other: ScoredGuess | None) -> bool:
    return other is not None and guess.key == other.key


def _render_quote(translator: Translator, board: Board) -> str:
    """Quote the marked guess and its marks. Before the first marks, quote the rule for them."""
    marked = board.marked
    if marked is None:
        return f"<blockquote>{translator.text('board_stuck')}</blockquote>"
    is_best = _is_same(marked, board.best)
    guess = _render_guess(translator, marked, has_crown=is_best, reserved_px=_QUOTE_PX)
    return f"<blockquote>{guess}\n{daily.draw_marks(marked.marks)}</blockquote>"


def _list_guesses(translator: Translator, board: Board, listed: Sequence[ScoredGuess]) -> list[str]:
    if not listed:
        return [translator.text("board_empty")]
    crowned = _find_crowned(board, listed)
    *older, newest = listed
    lines = [
        _render_guess(translator, guess, has_crown=index == crowned)
        for index, guess in enumerate(older)
    ]
    last_line = _render_guess(
        translator, newest, has_crown=crowned == len(older), reserved_px=_CLOCK_PX, tag="b"
    )
    return [*lines, last_line]


def _find_crowned(board: Board, listed: Sequence[ScoredGuess]) -> int | None:
    """Return the index of the best guess, unless it is the marked guess. A repeat gets no crown."""
    if board.best is None or _is_same(board.best, board.marked):
        return None
    return next(index for index, guess in enumerate(listed) if _is_same(guess, board.best))


def _render_guess(
    translator: Translator,
    guess: ScoredGuess,
    *,
    has_crown: bool,
    reserved_px: int = 0,
    tag: str = "i",
) -> str:
    """Shorten the name, so that the line doesn't wrap. A guess without points gets no crown."""
    separator = " "
    free_px = _LINE_PX - reserved_px - EMOJI_PX * len(guess.emoji)
    if has_crown and guess.points:
        separator = _CROWN
        free_px -= EMOJI_PX
    name = cut_to_width(guess.name.replace(_CROWN, "·"), free_px)
    score = translator.render_score(guess.points, len(guess.emoji))
    return f"{code(guess.emoji)} <b>{score}</b>{separator}{name_html(name, tag)}"


def _list_tips(
    translator: Translator, board: Board, listed: Sequence[ScoredGuess], limit: int
) -> list[str]:
    """Return at most ``limit`` tips. Remarks on the guesses take priority, and come last."""
    remarks = []
    best_points = board.best.points if board.best else 0
    if any(is_probe(guess.emoji) and guess.points > best_points for guess in listed):
        remarks.append(translator.text("board_probe"))
    if board.marked is not None:
        remarks.append(translator.text("marks_legend"))
    size = translator.describe_size(board.size)
    general = translator.text("board_tips", **size).split("\n")
    if translator.guess_by != "letters":
        general.insert(0, translator.text(f"how_to_guess_{translator.guess_by}", **size))
    elif listed:  # a terminal has no buttons that could move
        general = []
    remarks = remarks[:limit]
    return [*general[: limit - len(remarks)], *remarks]
