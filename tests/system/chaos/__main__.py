"""``make chaos``: plays rounds while processes and servers are killed, frozen or disconnected.

After each round, it checks that no guess was lost or counted twice and that replies were delivered.
Every open round must have a board, and every ended round a round-over message, unless it was
stopped and a newer one has started. After a sequence of /pause and /resume commands, each room must
be in the state set by the last admin command. In a race, the winner must be whoever sent the code
first. Exits with status 1 on any violation.
"""

import argparse
import random
import secrets
import sys
import tempfile
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import uvloop

from bot.runtime.logs import configure_logs
from testbed.fake_telegram import FakeTelegram
from testbed.installation import Installation
from tests.support.bugs import find_bugs, read_logs
from tests.system.chaos.playing import Chaos, Outcome


async def run(troubles: Sequence[str], seed: str, *, is_polling: bool) -> list[Outcome]:
    """Play one round per fault on a new installation. Stop at the first violation."""
    outcomes: list[Outcome] = []
    with (
        tempfile.TemporaryDirectory(prefix="codemojex-chaos-") as home,
        Installation(Path(home)) as installation,
    ):
        async with (
            FakeTelegram(is_unlimited=True) as telegram,
            Chaos(installation, telegram, random.Random(seed), is_polling=is_polling) as chaos,
        ):
            for trouble in troubles:
                if trouble == "pause":
                    outcome = await chaos.pause_and_resume()
                elif trouble == "race":
                    outcome = await chaos.race()
                else:
                    outcome = await chaos.play(trouble)
                bugs = find_bugs(read_logs(installation.home))
                outcome = replace(outcome, breaches=[*outcome.breaches, *bugs])
                outcomes.append(outcome)
                _report(outcome)
                if outcome.breaches:
                    break
    return outcomes


def _report(outcome: Outcome) -> None:
    counts = (
        f"{outcome.guesses} guesses, {outcome.repeated} duplicate round-over messages, "
        f"{outcome.spare_boards} orphaned boards"
    )
    if outcome.commands:
        counts = f"{outcome.commands} commands"
    elif not outcome.guesses:
        counts = f"{len(outcome.breaches)} violations"
    sys.stdout.write(f"{outcome.what}: {counts}\n")
    sys.stdout.writelines(f"  {breach}\n" for breach in outcome.breaches)
    sys.stdout.flush()


def main() -> int:
    """Play half of the rounds with a webhook, and half by polling."""
    parser = argparse.ArgumentParser(prog="python -m tests.system.chaos", description=__doc__)
    parser.add_argument(
        "--rounds",
        type=int,
        default=30,
        help="number of SIGKILL rounds; rounds with pauses and other faults are added",
    )
    parser.add_argument(
        "--seed", default=secrets.token_hex(4), help="random seed, to reproduce an earlier run"
    )
    options = parser.parse_args()
    configure_logs("error", "console")
    sys.stdout.write(f"seed {options.seed}\n")
    kills = -(-options.rounds // 2)
    others = max(1, options.rounds // 20)
    by_webhook = ["kill", "pause"] * kills + ["stop", "cut", "cut", "twice"] * others
    by_polling = ["kill"] * kills + ["strand", "stop", "cut"] * others
    outcomes = uvloop.run(run(by_webhook, f"{options.seed} posts", is_polling=False))
    outcomes += uvloop.run(run(by_polling, f"{options.seed} polls", is_polling=True))
    for is_polling in (False, True):  # races run alone, because the other rounds count all guesses
        outcomes += uvloop.run(run(["race"] * kills, options.seed, is_polling=is_polling))
    breaches = sum(len(outcome.breaches) for outcome in outcomes)
    guesses = sum(outcome.guesses for outcome in outcomes)
    commands = sum(outcome.commands for outcome in outcomes)
    repeated = sum(outcome.repeated for outcome in outcomes)
    spare_boards = sum(outcome.spare_boards for outcome in outcomes)
    sys.stdout.write(
        f"{len(outcomes)} rounds, {guesses:,} guesses, {commands:,} commands: "
        f"{breaches} violations, {repeated} duplicate round-over messages, "
        f"{spare_boards} orphaned boards\n"
    )
    return 1 if breaches else 0


if __name__ == "__main__":
    sys.exit(main())
