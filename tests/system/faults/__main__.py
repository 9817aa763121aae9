"""Injects a fault at each Redis and SQL call site in every game action. Part of ``make chaos``.

After each fault, the state of SQL, Redis and the chats must match a fault-free run. Otherwise the
exit status is 1.
"""

import argparse
import asyncio
import gc
import random
import secrets
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from bot.runtime.logs import configure_logs
from bot.runtime.valkey import EmbeddedValkey
from testbed.servers.postgres import PostgresServer
from tests.support.databases import migrate
from tests.system.faults.actions import ACTIONS
from tests.system.faults.calls import Fault, Site
from tests.system.faults.matrix import Report, open_matrix

_DATABASES: Final = ("sqlite", "postgres")


def _parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.system.faults", description=__doc__)
    parser.add_argument(
        "--seed", default=secrets.token_hex(4), help="random seed, to reproduce an earlier run"
    )
    parser.add_argument("--database", choices=_DATABASES, action="append")
    parser.add_argument("--action", choices=ACTIONS, action="append")
    parser.add_argument("--site", help="test only this call site, and show the bot's log")
    return parser.parse_args()


@contextmanager
def _create_database(kind: str, home: Path) -> Iterator[str]:
    if kind == "sqlite":
        yield f"sqlite:///{home / 'faults.sqlite'}"
        return
    with PostgresServer() as server:
        yield server.url(server.create_database())


def _run(options: argparse.Namespace, kind: str) -> Iterator[Report]:
    """Run the actions in seeded random order, testing each call site in the first that uses it."""
    actions = options.action or list(ACTIONS)
    random.Random(f"{options.seed} {kind}").shuffle(actions)
    tried: set[Site] = set()

    def choose(faults: list[Fault]) -> list[Fault]:
        new = [fault for fault in faults if fault.site not in tried]
        tried.update(fault.site for fault in new)
        return [fault for fault in new if options.site in {None, fault.site.id}]

    with (
        tempfile.TemporaryDirectory(prefix="codemojex-faults-") as home,
        EmbeddedValkey(Path(home), options={"appendonly": "no"}) as valkey,
        _create_database(kind, Path(home)) as database_url,
    ):
        asyncio.run(migrate(database_url))
        with open_matrix(valkey.url, database_url, options.seed) as matrix:
            for action in actions:
                report = matrix.run(action, choose)
                sys.stdout.writelines(f"{finding}\n" for finding in report.findings)
                for fault in report.missed:
                    functions = " ".join(frame.split()[1] for frame in fault.site.stack)
                    sys.stdout.write(f"call site not reached: {fault.site.call} in {functions}\n")
                _print_summary(f"{action} on {kind}", [report])
                yield report


def _print_summary(title: str, reports: list[Report]) -> None:
    sys.stdout.write(
        f"{title}: {sum(report.sites for report in reports)} call sites, "
        f"{sum(report.faults for report in reports)} faults tried, "
        f"{sum(len(report.missed) for report in reports)} not reached, "
        f"{sum(len(report.findings) for report in reports)} changed the outcome\n"
    )
    sys.stdout.flush()


def main() -> int:
    options = _parse_options()
    configure_logs("warning" if options.site else "critical", "console")
    gc.freeze()
    gc.set_threshold(20_000)
    sys.stdout.write(f"seed {options.seed}\n")
    began_s = time.perf_counter()
    reports: list[Report] = []
    for kind in options.database or _DATABASES:
        reports += _run(options, kind)
    _print_summary(f"finished in {time.perf_counter() - began_s:.0f} s", reports)
    return int(any(report.findings for report in reports))


if __name__ == "__main__":
    sys.exit(main())
