"""Runs ``codemojex demo``. Ctrl-C is handled first, because imports take seconds."""

import argparse
import signal
import sys

from demo.signals import handle_first_signal

if __name__ == "__main__":
    parser = argparse.ArgumentParser(
        prog="python -m demo",
        description="Run the game in your browser, with a simulated chat.",
        allow_abbrev=False,  # ``demo.startup`` looks for the whole word --compose
    )
    parser.add_argument("--tour", action="store_true", help="run a scripted demo in the terminal")
    parser.add_argument("--compose", action="store_true", help="use the servers of compose.yml")
    options = parser.parse_args()
    # Ctrl-C is the demo's normal end, but an interrupted tour has not passed its checks.
    interrupted_code = 128 + signal.SIGINT if options.tour else 0
    handle_first_signal(lambda: sys.exit(interrupted_code))
    sys.stdout.reconfigure(encoding="utf-8")  # type: ignore[union-attr]
    print("Starting the bot ...", file=sys.stderr)  # noqa: T201 - a command's output
    from bot.errors import ProgramError
    from demo.startup import main

    try:
        has_finished = main(is_tour=options.tour)
        if not has_finished:
            sys.exit(interrupted_code)
    except ProgramError as error:
        sys.exit(f"demo: {error}")
    except BrokenPipeError:  # as after `make tour | head`
        sys.stdout = None  # Python would try to flush it again, and complain
