"""Turns *taps*, the presses on the emoji keyboard, into guesses, for a whole batch at a time.

``Guesses`` calls ``read``, ``apply`` and ``answer`` in turn, and enqueues the guesses in between.
"""

import asyncio
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any, Final, NamedTuple

from bot.telegram.buttons import callback_data
from bot.telegram.client.boards import is_obsolete
from bot.telegram.client.languages import choose_language
from bot.telegram.client.telegram_client import TelegramClient
from bot.telegram.client.toasts import Toast
from bot.telegram.inbound.parsing import senders
from bot.telegram.inbound.parsing.envelopes import Envelope
from bot.telegram.inbound.routing.drafts import DraftEdit, Drafts, Edit, PressState
from bot.telegram.outbound import deletions
from bot.texts.render import Renderer
from engine.game.messages import Reason, Rejection
from engine.game.model import Ban, ChatLocation, Round
from engine.game.request_id import Press
from engine.ids import RoundId
from engine.service.admin.languages import read_chosen_languages
from engine.service.core import directory
from engine.service.core.context import Services
from engine.service.core.queues.update_metadata import UpdateMetadata
from engine.service.core.requests import Outcome, Request
from engine.service.core.timing.clock import QueueClock
from engine.service.play import rejections
from engine.service.play.validation import GuessContext

_NO_LOCATION: Final = ChatLocation(0)
"""Stands for the unknown chat of a button on an old message. It never has a round."""


class Tap(NamedTuple):
    """A tap that has been applied to its draft.

    Attributes:
        round: The round of the button, or None if that round is not open.
        guess: The emoji IDs to submit, or None if the tap submits nothing.
    """

    envelope: Envelope
    context: GuessContext
    edit: DraftEdit
    round: Round | None
    state: PressState
    guess: tuple[str, ...] | None

    @property
    def first_press_id(self) -> str | None:
        """The earlier press of *Guess* whose draft this one sends again, or None."""
        return self.envelope.metadata.first_press_id or self.state.first_press_id

    def amend(self, context: GuessContext) -> GuessContext:
        """Add what only the update and its draft know to the context of the guess.

        A repeated guess gets the request ID of its first press, so that it counts only once.
        """
        request = context.request._replace(has_missed_score=self.state.has_missed_score)
        if self.first_press_id is not None:
            first = Press(self.envelope.tg_sender_id, self.first_press_id)
            request = request._replace(request_id=first.request_id, repeated_by=request.request_id)
        bans = set(context.bans) - {Ban.MUTED}
        if self._is_muted:
            bans.add(Ban.MUTED)
        return context._replace(request=request, bans=bans)

    def build_waiting(self) -> Envelope:
        """Return a copy of the update that keeps what later updates could change."""
        metadata = UpdateMetadata(
            waiting_emoji_ids=self.guess,
            first_press_id=self.first_press_id,
            is_muted=self._is_muted,
        )
        return self.envelope.add_metadata(metadata)

    @property
    def _is_muted(self) -> bool:
        is_muted = self.envelope.metadata.is_muted
        return Ban.MUTED in self.context.bans if is_muted is None else is_muted


class Keypad:
    """Edits drafts and answers taps. It only reads the database, and doesn't wait for toasts."""

    def __init__(self, services: Services, client: TelegramClient, replicas: int) -> None:
        self._services = services
        self._toasts = client.toasts
        self._last_languages = client.last_languages
        self._drafts = Drafts(services.redis, replicas)

    async def read(self, envelopes: Sequence[Envelope]) -> dict[Envelope, Request]:
        """Build the request of each tap. Only one that submits a draft gets an account."""
        if not envelopes:
            return {}
        await self._last_languages.fill_in(each.update for each in envelopes)
        tg_user_ids = [each.tg_sender_id for each in envelopes]
        chosen = await read_chosen_languages(self._services, tg_user_ids)
        locations = await self._locate(envelopes)
        requests = {}
        for envelope, choice, location in zip(envelopes, chosen, locations, strict=True):
            query = envelope.content
            is_submit = isinstance(envelope.action, callback_data.SubmitGuess)
            account = senders.read_account(query["from"]) if is_submit else None
            language = choose_language(choice, query["from"]["language_code"])
            requests[envelope] = senders.read_press(query, location, account, language)
        return requests

    async def _locate(self, envelopes: Sequence[Envelope]) -> list[ChatLocation]:
        old = {each: _find_round_id(each) for each in envelopes if not _has_date(each)}
        rooms = await directory.read_rooms_of_rounds(self._services, old.values()) if old else {}
        locations = []
        for envelope in envelopes:
            message = envelope.content.get("message")
            location = senders.locate_message(message) if message else None
            if envelope in old:
                location = senders.choose_location(location, rooms.get(old[envelope]))
            locations.append(location or _NO_LOCATION)
        return locations

    async def apply(self, contexts: Mapping[Envelope, GuessContext]) -> list[Tap]:
        """Apply taps to their drafts, in order. Repeating this returns the same guesses."""
        if not contexts:
            return []
        clock = self._services.clock
        edits = {each: _build_edit(clock, each, context) for each, context in contexts.items()}
        states = await self._drafts.apply(list(edits.values()))
        taps = []
        for (envelope, edit), state in zip(edits.items(), states, strict=True):
            context = contexts[envelope]
            round_ = _find_round(envelope, context)
            guess = _find_guess(envelope, round_, state)
            taps.append(Tap(envelope, context, edit, round_, state, guess))
        return taps

    async def answer(
        self, taps: Collection[Tap], results: Mapping[Envelope, Outcome | Rejection]
    ) -> None:
        """Show the toasts, except for guesses that wait or that the score worker will answer."""
        await self._remove_old_boards(taps)
        shown = 0
        for tap in taps:
            envelope = tap.envelope
            if toast := await self._build_toast(tap, results.get(envelope)):
                received_ms = envelope.metadata.received_ms
                toast = toast._replace(round_id=tap.edit.round_id)
                self._toasts.show(envelope.tg_chat_id, tap.edit.press, toast, received_ms)
                shown += 1
        self._services.metrics.updates.labels(Outcome.ACCEPTED).inc(shown)

    async def _build_toast(self, tap: Tap, result: Outcome | Rejection | None) -> Toast | None:
        if tap.guess is None:
            return _describe_draft(tap)
        if isinstance(result, Rejection) and not await self._was_accepted(tap):
            return self._explain(tap, result)
        is_new = result is None or result is Outcome.ACCEPTED
        if is_new or tap.first_press_id is None:
            return None
        return _describe_draft(tap)

    async def _was_accepted(self, tap: Tap) -> bool:
        """Return whether a rejected guess only repeats or redelivers an accepted one."""
        request, room, *_ = tap.amend(tap.context)
        if room is None or not (tap.state.is_duplicate or tap.first_press_id):
            return False
        return await rejections.is_known(self._services, room.id, request.request_id)

    def _explain(self, tap: Tap, rejection: Rejection) -> Toast:
        renderer = _build_renderer(tap)
        if rejection.reason is Reason.NO_ROUND:
            return Toast(renderer.text("toast_old"))
        self._services.metrics.rejection_reasons.labels(rejection.reason).inc()
        if rejection.reason is Reason.WRONG_COUNT:
            # After a loss, the draft has been cleared.
            text = renderer.render_short_draft_toast(
                replace(rejection, got=len(tap.state.emoji_ids))
            )
        else:
            text = renderer.render_rejection_toast(rejection, self._services.clock.now_ms())
        return Toast(text, may_follow_missed_score=tap.state.has_missed_score)

    async def _remove_old_boards(self, taps: Iterable[Tap]) -> None:
        """Schedule the deletion of the tapped boards that are obsolete."""
        old_boards = set()
        for tap in taps:
            if tap.envelope.metadata.is_on_board:
                message_id = tap.envelope.content["message"]["message_id"]
                if is_obsolete(message_id, tap.state.newest_board_id, is_over=tap.round is None):
                    old_boards.add((tap.edit.location, message_id))
        removals = [deletions.schedule_old_board(self._services, *each) for each in old_boards]
        await asyncio.gather(*removals)


def _has_date(envelope: Envelope) -> bool:
    """Return False if the tapped message is so old that Telegram omits its details."""
    return bool(envelope.content.get("message", {}).get("date"))


def _find_round_id(envelope: Envelope) -> RoundId:
    action: Any = envelope.action
    return RoundId(action.round_id)


def _find_round(envelope: Envelope, context: GuessContext) -> Round | None:
    round_ = context.round
    return round_ if round_ and round_.id == _find_round_id(envelope) else None


def _build_edit(clock: QueueClock, envelope: Envelope, context: GuessContext) -> DraftEdit:
    round_ = _find_round(envelope, context)
    metadata = envelope.metadata
    press = Press(envelope.tg_sender_id, envelope.content["id"])
    draft = press, context.request.location, _find_round_id(envelope)
    if round_ is None or metadata.is_waiting:  # a forged round ID must create no Redis key
        return DraftEdit(*draft, Edit.NONE)
    emoji_id = ""
    match envelope.action:
        case callback_data.AddEmoji(index=index):
            edit = Edit.ADD
            emoji_id = round_.keyboard[index] if index < len(round_.keyboard) else ""
        case callback_data.EraseEmoji():
            edit = Edit.ERASE
        case _:
            edit = Edit.SEND
    loss_ms = metadata.last_loss_ms or 0
    if clock.to_round_time(round_, loss_ms) < round_.opened_ms:
        loss_ms = 0
    return DraftEdit(*draft, edit, emoji_id, round_.size.places, loss_ms)


def _find_guess(
    envelope: Envelope, round_: Round | None, state: PressState
) -> tuple[str, ...] | None:
    if not isinstance(envelope.action, callback_data.SubmitGuess):
        return None
    if (emoji_ids := envelope.metadata.waiting_emoji_ids) is not None:
        return tuple(emoji_ids)
    if round_ is None and state.guess is None and not state.is_sent:
        return state.emoji_ids  # it will be rejected, but the player may be told that it was right
    return state.guess


def _describe_draft(tap: Tap) -> Toast:
    renderer = _build_renderer(tap)
    is_submit = isinstance(tap.envelope.action, callback_data.SubmitGuess)
    if is_submit and tap.state.is_double_tap:  # any text would replace the score
        text = ""
    elif tap.round is None:
        text = renderer.text("toast_old")
    elif tap.guess is not None or (tap.edit.edit is Edit.SEND and tap.state.is_sent):
        text = renderer.text("toast_sent")
    else:
        emoji = tap.round.theme.emoji_of(tap.state.emoji_ids)
        text = renderer.render_draft_toast(emoji, tap.round.size.places)
    return Toast(text, may_follow_missed_score=tap.state.has_missed_score)


def _build_renderer(tap: Tap) -> Renderer:
    request = tap.context.request
    return Renderer(choose_language(request.language, None), is_private=request.location.is_private)
