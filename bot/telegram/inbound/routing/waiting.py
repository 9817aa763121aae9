"""Decides which guesses wait in the update queue, behind the earlier commands of their chat.

Only a wrong guess may overtake a command, because checking an admin's rights can take any time. A
correct guess also follows the guesses that wait, so it can't overtake an earlier copy. In an
unreachable chat, every guess waits until the update worker has reopened the chat.

All state is read from the queue, so every bot process decides alike.
"""

import asyncio
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from bot.telegram.inbound.parsing.envelopes import Envelope, read_envelope
from engine.game.messages import Rejection
from engine.service.core.capacity import Capacity
from engine.service.core.context import Services
from engine.service.core.queues import updates
from engine.service.play.validation import GuessContext, ValidGuess

type CheckResult = ValidGuess | Rejection | None
"""The result of validating a guess. None stands for emoji that would be taken for conversation."""


@dataclass(slots=True)
class Pending:
    """Counts the unhandled updates of a chat that keep Telegram's order."""

    commands: int = 0
    guesses: int = 0
    round_changes: int = 0
    """How many of the commands are /newgame or /endgame."""


class Candidate(NamedTuple):
    """A guess that may have to wait. ``is_code`` parses it again, so call it only if needed."""

    context: GuessContext
    check: CheckResult
    is_code: Callable[[], bool]


def may_wait(context: GuessContext, check: CheckResult) -> bool:
    """Return False for a wrong guess in a running game, which needs no look at the queue."""
    return _is_unreachable(context) or not isinstance(check, ValidGuess) or check.may_decide


async def count_pending_by_chat(
    services: Services, envelopes: Collection[Envelope]
) -> dict[int, Pending]:
    """Apply ``count_pending`` to the chats of these updates. The keys are Telegram chat IDs."""
    tg_chat_ids = {each.tg_chat_id for each in envelopes}
    counts = await asyncio.gather(*(count_pending(services, each) for each in tg_chat_ids))
    return dict(zip(tg_chat_ids, counts, strict=True))


async def count_pending(services: Services, tg_chat_id: int) -> Pending:
    """Count the queued commands and waiting guesses of a chat.

    If at least ``Capacity.waiting`` updates are queued, they aren't parsed, and each update counts
    as a command.
    """
    queued = await updates.read_ordered_updates(services, tg_chat_id)
    if len(queued) >= services.capacity.waiting:
        count = await updates.count_ordered_updates(services, tg_chat_id)
        return Pending(commands=count, round_changes=count)
    pending = Pending()
    for update in queued:
        envelope = read_envelope(update)
        if envelope.is_for_intake:
            pending.guesses += 1
        elif not envelope.is_rejected:
            pending.commands += 1
            pending.round_changes += envelope.changes_round
    return pending


def select_waiting(
    envelopes: Sequence[Envelope],
    urgent: Collection[Envelope],
    pending_by_chat: Mapping[int, Pending],
    candidates: Mapping[Envelope, Candidate],
    capacity: Capacity,
) -> set[Envelope]:
    """Return the guesses of a batch that must wait. ``urgent`` are its urgent commands."""
    waiting = set()
    for envelope in envelopes:
        pending = pending_by_chat.get(envelope.tg_chat_id)
        if pending is None:
            continue
        if envelope in candidates:
            is_late = envelope.metadata.sent_ms is not None and not envelope.is_press
            limit = capacity.waiting_late if is_late else capacity.waiting
            if _must_wait(candidates[envelope], pending, limit):
                waiting.add(envelope)
                pending.guesses += 1
        elif envelope in urgent or (envelope.is_private and not envelope.is_for_intake):
            pending.commands += 1
    return waiting


def _must_wait(candidate: Candidate, pending: Pending, limit: int) -> bool:
    context, check, is_code = candidate
    length = pending.commands + pending.guesses
    if isinstance(check, ValidGuess) and check.may_decide and length:
        return True  # however many are pending, or a flood would let a copy of the code overtake
    if _is_unreachable(context):
        has_reason = check is not None
    else:
        has_reason = bool(pending.commands) and not isinstance(check, ValidGuess)
    # A queued command such as /resume may still let a rejected code win.
    return has_reason and (length < limit or is_code())


def _is_unreachable(context: GuessContext) -> bool:
    room = context.room
    return room is not None and room.is_unreachable and not room.is_blocked
