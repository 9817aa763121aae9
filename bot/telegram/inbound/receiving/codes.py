"""Finds the correct guesses among raw updates, so that load shedding can spare them."""

from collections.abc import Sequence

from bot.telegram.client.api import Json
from bot.telegram.inbound.parsing.envelopes import read_envelope
from bot.telegram.inbound.parsing.sanitizer import sanitize_update
from bot.telegram.inbound.parsing.senders import locate_message, read_typed_text
from engine.game import parsing
from engine.game.model import Round
from engine.service.core import directory
from engine.service.core.context import Services


async def find_codes(services: Services, texts: Sequence[Json], bot_username: str) -> list[Json]:
    """Return the text messages that are the code of their room's open round. Takes one query."""
    locations = [locate_message(update["message"]).key for update in texts]
    open_rounds = await directory.read_open_rounds(services, set(locations))
    codes = []
    for update, location in zip(texts, locations, strict=True):
        round_ = open_rounds.get(location)
        if round_ is not None and _is_code(update, round_, bot_username):
            codes.append(update)
    return codes


def _is_code(update: Json, round_: Round, bot_username: str) -> bool:
    # Parsing every shed text would take the CPU time that shedding is meant to free.
    if not round_.theme.find_emoji_ids(update["message"]["text"]).issuperset(round_.secret):
        return False
    envelope = read_envelope(sanitize_update(update, bot_username))
    return envelope.may_be_guess and parsing.is_code(read_typed_text(envelope.content).text, round_)
