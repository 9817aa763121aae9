"""Entry point of ``make flood``, which floods one room and measures latency in the others."""

import signal
import sys
from typing import Final

from bot.errors import ProgramError
from loadtest.checks import Status
from loadtest.options import Options, UsageError, parse_options

EXIT_CODES: Final = {Status.PASS: 0, Status.FAIL: 1, Status.INCONCLUSIVE: 3}


def _run(options: Options) -> int:
    for warning in options.warnings:
        sys.stderr.write(f"flood: {warning}\n")
    try:
        from loadtest.report import Report  # noqa: PLC0415 - slow import, so parse options first
        from loadtest.runner import run_specs  # noqa: PLC0415 - as above
    except ModuleNotFoundError as error:
        raise UsageError(f"{error.name} is not installed; run `make flood` to install it") from None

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
    signal.signal(signal.SIGINT, signal.default_int_handler)  # background jobs ignore SIGINT
    signal.signal(signal.SIGTERM, lambda *_: signal.raise_signal(signal.SIGINT))
    sys.exit(main(sys.argv[1:]))
