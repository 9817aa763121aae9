"""Records Telegram's order in incoming updates. See ``engine/service/core/ordering.py``."""

from collections.abc import Sequence
from typing import Final

from bot.telegram.inbound.parsing.envelopes import Envelope
from engine.ids import JOB
from engine.service.core.context import Services
from engine.service.core.ordering import SENT, STAMP

_MIN_DELAY_MS: Final = 2_000
"""Telegram's dates are whole seconds, so up to this delay the receive time is more precise."""


def add_stamps(services: Services, envelopes: Sequence[Envelope], received_ms: int) -> None:
    """Stamp the updates whose order matters, and add the send time to those that arrive late.

    A button press has no date, but it was sent no later than the next message in its chat.
    """
    for envelope in envelopes:
        if envelope.needs_stamp:
            envelope.content[STAMP] = services.ids.mint(JOB)
    next_dates_s: dict[int, int] = {}
    for envelope in reversed(envelopes):
        date_s = envelope.content.get("date") or next_dates_s.get(envelope.tg_chat_id)
        if date_s is None:
            continue
        next_dates_s[envelope.tg_chat_id] = date_s
        sent_ms = services.clock.from_calendar(date_s * 1_000)
        if sent_ms < received_ms - _MIN_DELAY_MS and STAMP in envelope.content:
            envelope.content[SENT] = sent_ms
