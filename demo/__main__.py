"""Runs ``make demo``. The Ctrl-C handler is set first, because the imports take seconds."""

import sys

from demo.signals import handle_first_signal

if __name__ == "__main__":
    handle_first_signal(sys.exit)
    print("Starting the bot ...", file=sys.stderr)  # noqa: T201 - a command's output
    from bot.errors import ProgramError
    from demo.startup import main

    try:
        main()
    except ProgramError as error:
        sys.exit(f"demo: {error}")
