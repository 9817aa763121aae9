"""SIGTERM stops ``backup`` and ``restore`` as cleanly as Ctrl-C."""

import asyncio
import signal

import pytest

from bot.backup.scratch import clean_up_on_sigterm


def test_sigterm_cancels_the_main_task_instead_of_failing_the_running_one() -> None:
    steps = []

    async def receive_signal() -> None:
        signal.raise_signal(signal.SIGTERM)
        steps.append("went on")

    async def main() -> None:
        try:
            await asyncio.gather(receive_signal(), asyncio.Event().wait())
        finally:
            steps.append("cleaned up")

    handler = signal.signal(signal.SIGINT, signal.default_int_handler)  # a shell may ignore it
    try:
        with pytest.raises(KeyboardInterrupt), clean_up_on_sigterm():
            asyncio.run(main())
    finally:
        signal.signal(signal.SIGINT, handler)
    assert steps == ["went on", "cleaned up"]


def test_sigterm_interrupts_a_background_job_that_ignores_sigint() -> None:
    handler = signal.signal(signal.SIGINT, signal.SIG_IGN)
    try:
        with pytest.raises(KeyboardInterrupt), clean_up_on_sigterm():
            signal.raise_signal(signal.SIGTERM)
    finally:
        signal.signal(signal.SIGINT, handler)
