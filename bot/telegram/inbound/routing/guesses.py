"""Adds the typed and tapped guesses of a batch to the guess queue, in Telegram's order.

This is the only path from Telegram into that queue, so ``Job.seq`` decides who was first. It skips
python-telegram-bot's parsing, which would multiply the CPU time per guess.
"""

from collections.abc import Collection, Mapping, Sequence
from functools import partial
from typing import NamedTuple

from cachetools import TTLCache

from bot.telegram.client.telegram_client import TelegramClient
from bot.telegram.inbound.parsing.envelopes import Envelope, UpdateKind
from bot.telegram.inbound.parsing.senders import read_typed_text
from bot.telegram.inbound.routing.keypad import Keypad, Tap
from bot.telegram.inbound.routing.waiting import (
    Candidate,
    CheckResult,
    count_pending_by_chat,
    may_wait,
    select_waiting,
)
from engine.game import parsing
from engine.game.messages import Rejection
from engine.game.model import Ban, ChatLocation
from engine.service.core.context import Services
from engine.service.core.queues.update_metadata import UpdateMetadata
from engine.service.core.requests import Outcome, Request
from engine.service.play import intake, miniapp_guesses, validation
from engine.service.play.miniapp_guesses import MiniAppGuess
from engine.service.play.validation import GuessContext, TypedText, ValidGuess

_Contexts = dict[Envelope, GuessContext]
_Checks = dict[Envelope, CheckResult]


class _Batch(NamedTuple):
    """The texts, taps and Mini App guesses of a batch. Each has a request and a context."""

    requests: dict[Envelope, Request]
    contexts: _Contexts
    texts: dict[Envelope, TypedText]
    taps: dict[Envelope, Tap]
    miniapp_guesses: dict[Envelope, MiniAppGuess]

    def is_code(self, envelope: Envelope) -> bool:
        """Return whether a text or tap is a correct guess, even if it would be rejected now."""
        round_ = self.contexts[envelope].round
        if round_ is None:
            return False
        if text := self.texts.get(envelope):
            return parsing.is_code(text.text, round_)
        return self.taps[envelope].guess == round_.secret

    def is_dropped(self, envelope: Envelope) -> bool:
        """Return whether an update is from an ignored player, or taps a round that is over."""
        tap = self.taps.get(envelope)
        return Ban.IGNORED in self.contexts[envelope].bans or (tap is not None and not tap.round)

    def build_waiting(self, envelope: Envelope) -> Envelope:
        """Return the copy of a text or tap that waits in the update queue."""
        if tap := self.taps.get(envelope):
            return tap.build_waiting()
        return envelope.add_metadata(UpdateMetadata(waiting_emoji_ids=()))


class Leftovers(NamedTuple):
    """The guesses of a batch that aren't in the guess queue, except for taps that got a toast.

    The dictionaries map each update to the copy that goes into the update queue.
    """

    chatter: list[Envelope]
    rejected: dict[Envelope, Envelope]
    waiting: dict[Envelope, Envelope]


class Guesses:
    """Validates and enqueues guesses. Repeating a batch adds no duplicates."""

    def __init__(self, services: Services, client: TelegramClient, replicas: int) -> None:
        self._services = services
        self._keypad = Keypad(services, client, replicas)
        self._former_tg_chat_ids = TTLCache[int, int](10_000, ttl=60)
        """Maps new supergroup IDs to the old chat IDs, which rooms use until they are migrated."""

    async def accept_new(
        self, envelopes: Sequence[Envelope], urgent: Collection[Envelope]
    ) -> Leftovers:
        """Accept the guesses among new updates, without waiting for a lock or the Bot API.

        ``urgent`` are the commands among them that go into an urgent group.
        """
        self._remember_former_chats(envelopes)
        batch = await self._read(envelopes)
        checks = self._check(batch, batch.contexts)
        unsure = [each for each in checks if may_wait(batch.contexts[each], checks[each])]
        if not unsure:
            return await self._finish(envelopes, batch, checks, waiting=())
        pending_by_chat = await count_pending_by_chat(self._services, unsure)
        # A command leaves the queue only after its commit. If a room is read again now, its guesses
        # therefore find either the command queued or its effect.
        contexts = await self._read_contexts({each: batch.requests[each] for each in unsure})
        changed = {each: new for each, new in contexts.items() if new != batch.contexts[each]}
        batch.contexts.update(changed)
        checks |= self._check(batch, changed)
        candidates = {
            each: Candidate(batch.contexts[each], checks[each], partial(batch.is_code, each))
            for each in unsure
        }
        waiting = select_waiting(
            envelopes, urgent, pending_by_chat, candidates, self._services.capacity
        )
        return await self._finish(envelopes, batch, checks, waiting)

    async def accept_queued(self, envelopes: Sequence[Envelope]) -> Leftovers:
        """Accept guesses whose turn in the update queue has come. None of them waits again."""
        batch = await self._read(envelopes)
        checks = self._check(batch, batch.contexts)
        by_chat = {each.tg_chat_id: batch.contexts[each] for each in checks if checks[each]}
        for context in by_chat.values():
            await intake.reopen_if_unreachable(self._services, context)
        for envelope, guess in batch.miniapp_guesses.items():  # a repeat may have raced a rejection
            earlier = await miniapp_guesses.read_rejection(self._services, guess.request.request_id)
            checks[envelope] = earlier or checks[envelope]
        return await self._finish(envelopes, batch, checks, waiting=())

    async def _read(self, envelopes: Sequence[Envelope]) -> _Batch:
        """Read the texts of players, and apply the taps to their drafts."""
        texts = {each: read_typed_text(each.content) for each in envelopes if each.may_be_guess}
        tapped = await self._keypad.read([each for each in envelopes if each.is_tap])
        from_miniapp = {
            each: MiniAppGuess.decode(each.content)
            for each in envelopes
            if each.kind is UpdateKind.MINIAPP_GUESS
        }
        requests = tapped | {each: entry.request for each, entry in (texts | from_miniapp).items()}
        contexts = await self._read_contexts(requests)
        taps = await self._keypad.apply({each: contexts[each] for each in tapped})
        return _Batch(requests, contexts, texts, {tap.envelope: tap for tap in taps}, from_miniapp)

    async def _read_contexts(self, requests: Mapping[Envelope, Request]) -> _Contexts:
        """Read the context of each guess, also under the old ID of a newly migrated supergroup.

        A room keeps the old chat ID until the migration update is processed. In that short window,
        guesses match no round under the new ID.
        """
        contexts = await self._look_up(requests)
        moved = {}
        for envelope, context in contexts.items():
            if context.round is None and envelope.tg_chat_id in self._former_tg_chat_ids:
                location = ChatLocation(self._former_tg_chat_ids[envelope.tg_chat_id])
                moved[envelope] = context.request._replace(location=location)
        found = await self._look_up(moved)
        return contexts | {each: old for each, old in found.items() if old.room is not None}

    async def _look_up(self, requests: Mapping[Envelope, Request]) -> _Contexts:
        contexts = await intake.read_contexts(self._services, list(requests.values()))
        return dict(zip(requests, contexts, strict=True))

    def _remember_former_chats(self, envelopes: Sequence[Envelope]) -> None:
        for envelope in envelopes:
            if former_tg_chat_id := envelope.content.get("migrate_from_chat_id"):
                self._former_tg_chat_ids[envelope.tg_chat_id] = former_tg_chat_id

    def _check(self, batch: _Batch, contexts: _Contexts) -> _Checks:
        """Validate everything but the taps that send no guess."""
        clock = self._services.clock
        checks: _Checks = {}
        for envelope, context in contexts.items():
            if text := batch.texts.get(envelope):
                checks[envelope] = validation.check_text(context, text, clock)
            elif guess := batch.miniapp_guesses.get(envelope):
                check = validation.check_emoji_ids(context, guess.round_id, guess.emoji_ids, clock)
                checks[envelope] = check
            elif (tap := batch.taps[envelope]).guess is not None:
                amended = tap.amend(context)
                check = validation.check_emoji_ids(amended, tap.edit.round_id, tap.guess, clock)
                checks[envelope] = check
        return checks

    async def _finish(
        self,
        envelopes: Sequence[Envelope],
        batch: _Batch,
        checks: _Checks,
        waiting: Collection[Envelope],
    ) -> Leftovers:
        """Enqueue the guesses that needn't wait, and answer taps and Mini App requests.

        The remaining updates are sorted for the update queue.
        """
        ready = [each for each in envelopes if each in batch.contexts and each not in waiting]
        results = await self._enqueue({each: checks.get(each) for each in ready})
        if batch.taps:
            await self._keypad.answer(batch.taps.values(), results)
        for envelope, guess in batch.miniapp_guesses.items():
            if isinstance(result := results.get(envelope), Rejection):
                await miniapp_guesses.reject(self._services, guess.request.request_id, result)
        copies = {each: batch.build_waiting(each) for each in waiting}
        left = Leftovers(chatter=[], rejected={}, waiting=copies)
        dropped = []
        for envelope in ready:
            result = results.get(envelope)
            if isinstance(result, Rejection) or batch.is_dropped(envelope):
                dropped.append(envelope.update)
            if envelope.may_be_guess and result is None:
                left.chatter.append(envelope)
            elif envelope.may_be_guess and isinstance(result, Rejection):
                left.rejected[envelope] = envelope.add_rejection(result)
        self._services.metrics.traffic.count_dropped(dropped)
        return left

    async def _enqueue(self, checks: _Checks) -> dict[Envelope, Outcome | Rejection]:
        """Enqueue the valid guesses together, and return the result of every guess."""
        valid = {each: guess for each, guess in checks.items() if isinstance(guess, ValidGuess)}
        outcomes = await intake.enqueue(self._services, list(valid.values()))
        accepted = sum(isinstance(outcome, Outcome) for outcome in outcomes)
        self._services.metrics.updates.labels(Outcome.ACCEPTED).inc(accepted)
        rejected = {each: value for each, value in checks.items() if isinstance(value, Rejection)}
        return rejected | dict(zip(valid, outcomes, strict=True))
