"""Worst-case updates must not cost much more to parse than a guess.

Cost is measured in Python function calls and in characters scanned by the slow regular expressions.
"""

import sys
from dataclasses import dataclass
from types import FrameType
from typing import Final

import pytest

from bot.telegram.client.api import Json
from bot.telegram.inbound.parsing.envelopes import read_envelope
from bot.telegram.inbound.parsing.sanitizer import sanitize_update
from bot.telegram.inbound.parsing.senders import read_typed_text
from bot.texts import durations
from engine.game import emoji, parsing
from tests.support.samples import ROUND

GUESS: Final = "🍎🍐🍊🍋"
_MAX_CALLS: Final = 1_200
"""Reading a valid guess takes about 150 calls. Queueing and scoring it cost four times as much."""
_MAX_SCANNED: Final = 4_096
_SLOW_FILES: Final = {emoji.__file__, durations.__file__}
_PARTS: Final = {
    "keys": "🍎🍐🍊🥝",
    "joined keys": "🍎\u200d",
    "joined strangers": "👨\u200d" * 7 + "👨",
    "invisible": "a\u200d",
    "tones": "🏽",
    "keycaps": "1\ufe0f\u20e3",
    "words and keys": "a 🍎",
    "numbers": "1 ",
    "options": "easy ",
    "mentions": "@our_bot ",
    "other bots": ", @a_bot",
}


@dataclass(slots=True)
class _Work:
    calls: int = 0
    scanned: int = 0

    def count(self, frame: FrameType, event: str, _: object) -> None:
        if event != "call":
            return
        self.calls += 1
        if frame.f_code.co_filename in _SLOW_FILES:
            self.scanned += sum(len(it) for it in frame.f_locals.values() if isinstance(it, str))


def _build_message(text: str, name: str = "Ana") -> Json:
    sender = {"id": 7, "is_bot": False, "first_name": name, "last_name": name}
    chat = {"id": -1, "type": "supergroup"}
    return {"message_id": 1, "chat": chat, "from": sender, "text": text}


def _read(update: Json) -> None:
    """Do what the poller and the inbox do with an update before they store it."""
    envelope = read_envelope(sanitize_update(update, "our_bot"))
    envelope.content["received_ms"] = 1
    if envelope.may_be_guess and (typed := read_typed_text(envelope.content)):
        parsing.read_guess(typed.text, ROUND)
        parsing.is_meant_as_guess(typed.text, ROUND)


def _assert_cheap(update: Json) -> None:
    for command in ("/settings zone @our_bot", "/start x", "/endgame x"):  # compiles the patterns
        _read({"message": _build_message(command)})
    work = _Work()
    sys.setprofile(work.count)
    try:
        _read(update)
    finally:
        sys.setprofile(None)
    assert work.calls <= _MAX_CALLS
    assert work.scanned <= _MAX_SCANNED


@pytest.mark.parametrize("part", _PARTS)
def test_parsing_cost_is_bounded_for_long_text_or_command(part: str) -> None:
    for start in (GUESS, "/g ", "/newgame ", "/settings ", "@our_bot /pause "):
        text = start + _PARTS[part] * 4_096
        for length in (32, 256, 512, 4_096):
            _assert_cheap({"message": _build_message(text[:length])})


@pytest.mark.parametrize("letter", ["я", "🇩", "\u0301", "\u2800"])
def test_parsing_cost_is_bounded_for_longest_name(letter: str) -> None:
    _assert_cheap({"message": _build_message("🍎🍐🍊🥝" * 8, name=letter * 64)})


def test_entities_and_quoted_reply_text_are_not_parsed() -> None:
    entities = {"entities": [{"type": "mention", "offset": 0, "length": 1}] * 2_000}
    replied = _build_message("🍎" * 4_096) | entities
    message = _build_message("/ignore") | entities | {"reply_to_message": replied}
    _assert_cheap({"message": message})


@pytest.mark.parametrize("start", ["/newgame ", "/deleteme ", "c:zone:"])
def test_parsing_cost_is_bounded_for_forged_callback_data(start: str) -> None:
    message = _build_message("A board")
    press = {"id": "1", "from": message["from"], "message": message, "data": start.ljust(64, "1")}
    _read({"callback_query": press | {"data": start + "1"}})  # compiles the patterns
    _assert_cheap({"callback_query": press})
