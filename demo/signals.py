"""The first Ctrl-C stops the demo. Later ones are ignored, so that its cleanup can finish."""

import signal
from collections.abc import Callable
from typing import Final

_SIGNALS: Final = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


def handle_first_signal(stop: Callable[[], object]) -> None:
    def handle(*_: object) -> None:
        ignore_signals()
        stop()

    for number in _SIGNALS:
        signal.signal(number, handle)


def ignore_signals() -> None:
    for number in _SIGNALS:
        signal.signal(number, signal.SIG_IGN)
