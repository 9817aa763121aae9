"""Splits a batch, so that a correct guess or a pause is stored in order within its chat.

Each queue is written separately. If a batch were stored in one step, a worker could act on such an
update while an earlier one isn't stored yet, or is lost in a crash until Telegram redelivers it.
"""

from collections import Counter, defaultdict
from typing import Final

from bot.telegram.inbound.routing.typed_guesses import Checked
from engine.service.play.validation import ValidGuess

_MAX_PAUSES: Final = 3
"""With more pause commands in a batch, a chat counts as flooding, and they aren't kept in order."""
_LAST_STEP: Final = 7
"""Limits the round trips that one chat can add to a batch."""


def split_batch(checked: Checked) -> list[Checked]:
    """Return the parts of a batch in the order in which to store them. Most batches have one."""
    pause_counts = Counter(each.tg_chat_id for each in checked if each.changes_pause)
    steps: dict[int, Checked] = defaultdict(dict)
    step_by_chat: dict[int, int] = {}
    for envelope, result in checked.items():
        tg_chat_id = envelope.tg_chat_id
        is_pause = envelope.changes_pause and pause_counts[tg_chat_id] <= _MAX_PAUSES
        may_win = isinstance(result, ValidGuess) and result.may_win
        step = step_by_chat.get(tg_chat_id, 0)
        if (is_pause or may_win) and tg_chat_id in step_by_chat:
            step += 1
        steps[min(step, _LAST_STEP)][envelope] = result
        # Within a step, guesses are stored first, so those that follow a pause need the next one.
        step_by_chat[tg_chat_id] = step + 1 if is_pause else step
    return [steps[step] for step in sorted(steps)]
