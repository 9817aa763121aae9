"""``make flood``: floods a room, and checks that it is served and the others don't notice."""

import signal
import sys
from typing import Final

from bot.errors import ProgramError
from loadtest.options import Options, UsageError, parse_options
from loadtest.verdict import Status

EXIT_CODES: Final = {Status.PASS: 0, Status.FAIL: 1, Status.INCONCLUSIVE: 3}


def _run(options: Options) -> int:
    for warning in options.warnings:
        sys.stderr.write(f"flood: {warning}\n")
    try:
        from loadtest.report import Report  # noqa: PLC0415 - a wrong option is reported at once
        from loadtest.runner import run_specs  # noqa: PLC0415 - the same
    except ModuleNotFoundError as error:
        raise UsageError(f"{error.name} is not installed; `make flood` installs it") from None

    report = Report(options.out, planned=len(options.specs))
    try:
        run_specs(options, report)
    except KeyboardInterrupt:
        if len(report.results) < len(options.specs):
            return 130
    finally:
        if report.results:
            report.finish()
    return EXIT_CODES[report.verdict]


def main(arguments: list[str]) -> int:
    try:
        return _run(parse_options(arguments))
    except (UsageError, ProgramError) as error:
        sys.stderr.write(f"flood: {error}\n")
        return 2


if __name__ == "__main__":
    signal.signal(signal.SIGINT, signal.default_int_handler)  # background jobs ignore it
    signal.signal(signal.SIGTERM, lambda *_: signal.raise_signal(signal.SIGINT))
    sys.exit(main(sys.argv[1:]))
