"""Guesses that players put together by taps."""

import json
import re
from dataclasses import dataclass, replace
from typing import Final

from bot.texts.render import Writer
from engine.game.messages import Reason, Refusal
from engine.game.model import Press, Round
from engine.ids import ROUND, RoundId
from engine.service.guesses import GuessIntake
from engine.service.requests import Request
from engine.service.seals import explain_seal, find_sealed_round
from engine.service.services import Services
from engine.service.views import read_profile

_DATA: Final = re.compile(r"([tegms])([0-9A-Za-z]{11})(?::(\d{1,2}))?", re.ASCII)
"""Tap, erase, guess, mine or seal; the digits of the round; the number of the tapped key."""
_REMEMBERED: Final = 100
"""Presses by which a second delivery is recognised. Telegram repeats a poll's 100 updates."""


@dataclass(frozen=True, slots=True)
class Draft:
    """What a player has tapped in a round. ``presses`` are the last presses, the newest last."""

    presses: tuple[str, ...] = ()
    is_sent: bool = False
    codes: tuple[str, ...] = ()


class Drafts:
    """Changes drafts, and sends them as guesses.

    Redis has the drafts. A player's next press arrives after the last was handled, so two processes
    never change a draft at once.
    """

    def __init__(self, services: Services) -> None:
        self._services = services
        self._intake = GuessIntake(services)

    async def press(self, request: Request, press: Press, data: str, writer: Writer) -> str | None:
        """Do what a key of a board does.

        Returns the toast. An accepted guess has none yet: the worker that scores it shows it.
        """
        found = _DATA.fullmatch(data)
        if found is None or request.account is None:
            return writer.text("toast_old")
        action, digits, key = found.groups()
        round_id = RoundId(ROUND + digits)
        if action == "g":
            return await self._guess(request, press, round_id, writer)
        if action == "s":
            return await self._show_seal(request, round_id, writer)
        round_ = await self._intake.find_round(request)
        if round_ is None or round_.id != round_id:
            return writer.text("toast_old")
        if action == "m":
            profile = await read_profile(self._services, request.place, request.account)
            return "\n".join(writer.list_guesses(profile.best)) or writer.text("toast_none")
        draft = await self._read(round_id, press)
        if press.id not in draft.presses:
            codes = _change_codes(round_, draft, key)
            draft = await self._save(round_id, press, replace(draft, codes=codes, is_sent=False))
        return writer.write_draft_toast(round_.theme.emoji_of(draft.codes), round_.size.places)

    async def _guess(
        self, request: Request, press: Press, round_id: RoundId, writer: Writer
    ) -> str | None:
        draft = await self._read(round_id, press)
        if press.id in draft.presses:
            return None if draft.is_sent else ""
        if draft.is_sent:
            await self._save(round_id, press, draft)
            return writer.text("toast_sent")
        outcome = await self._intake.submit_codes(request, round_id, draft.codes)
        if not isinstance(outcome, Refusal):
            await self._save(round_id, press, replace(draft, is_sent=True))
            return None
        if outcome.reason is Reason.NO_ROUND:
            return writer.text("toast_old")
        await self._save(round_id, press, draft)
        if outcome.reason is Reason.WRONG_COUNT:
            return writer.write_short_draft_toast(outcome)
        return writer.write(replace(outcome, name=None))

    async def _show_seal(self, request: Request, round_id: RoundId, writer: Writer) -> str:
        """Show the seal of a secret code, or explain in the chat how to check a known code."""
        round_ = await find_sealed_round(self._services, request, round_id)
        if round_ is None:
            return writer.text("toast_old")
        if round_.is_revealed(self._services.clock.now_ms()):
            await explain_seal(self._services, request, round_)
            return writer.text("toast_seal_explained")
        key = "toast_seal" if round_.day is None else "toast_seal_daily"
        return writer.text(key, seal=round_.commitment)

    async def _read(self, round_id: RoundId, press: Press) -> Draft:
        saved = await self._services.redis.get(_draft_key(round_id, press))
        if saved is None:
            return Draft()
        presses, is_sent, codes = json.loads(saved)
        if isinstance(presses, str):  # an older version saved only the last press
            presses = [presses]
        return Draft(tuple(presses), is_sent, tuple(codes))

    async def _save(self, round_id: RoundId, press: Press, draft: Draft) -> Draft:
        """Save a draft with the press that changed it, so that the press changes it only once."""
        draft = replace(draft, presses=(*draft.presses, press.id)[-_REMEMBERED:])
        fields = json.dumps([draft.presses, draft.is_sent, draft.codes])
        await self._services.redis.set(_draft_key(round_id, press), fields, ex=3_600)
        return draft


def _draft_key(round_id: RoundId, press: Press) -> str:
    return f"{{codemojex}}:draft:{round_id}:{press.account_ref}"


def _change_codes(round_: Round, draft: Draft, key: str | None) -> tuple[str, ...]:
    """Erase the last code, or add that of a key if it exists and a place is free."""
    if key is None:
        return draft.codes[:-1]
    index = int(key)
    added = round_.keyboard[index : index + 1]
    if draft.is_sent:  # the next guess begins
        return added
    return (draft.codes + added)[: round_.size.places]
