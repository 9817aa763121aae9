"""Runs ``make demo`` and ``make tour``. Ctrl-C is handled first, because imports take seconds."""

import signal
import sys

from demo.signals import handle_first_signal

if __name__ == "__main__":
    is_tour = "--tour" in sys.argv
    # Ctrl-C is the demo's normal end, but an interrupted tour has not passed its checks.
    interrupted_code = 128 + signal.SIGINT if is_tour else 0
    handle_first_signal(lambda: sys.exit(interrupted_code))
    sys.stdout.reconfigure(encoding="utf-8")  # type: ignore[union-attr]
    print("Starting the bot ...", file=sys.stderr)  # noqa: T201 - a command's output
    from bot.errors import ProgramError
    from demo.startup import main

    try:
        has_finished = main(is_tour=is_tour)
        if not has_finished:
            sys.exit(interrupted_code)
    except ProgramError as error:
        sys.exit(f"demo: {error}")
    except BrokenPipeError:  # as after `make tour | head`
        sys.stdout = None  # Python would try to flush it again, and complain
