"""A sample of the faults that ``make chaos`` tries. pytest-randomly's seed chooses it."""

import random
from typing import Final

import pytest

from tests.support.databases import on_both
from tests.system.faults.actions import ACTIONS
from tests.system.faults.calls import Fault
from tests.system.faults.matrix import open_matrix

pytestmark = [pytest.mark.slow, pytest.mark.real_calendar]


_FAULTS: Final = 15


@pytest.fixture
def jitter() -> None:
    """Disable ``--jitter``, because its delays would never end on the virtual clock."""


@on_both
def test_one_failed_call_does_not_change_the_outcome(
    redis_url: str, migrated_database_url: str, request: pytest.FixtureRequest
) -> None:
    seed = str(request.config.getoption("randomly_seed", default=0))
    rng = random.Random(f"{seed} {request.node.name}")

    def choose(faults: list[Fault]) -> list[Fault]:
        return rng.sample(faults, _FAULTS)

    with open_matrix(redis_url, migrated_database_url, seed) as matrix:
        report = matrix.run(rng.choice(list(ACTIONS)), choose)
    if report.findings:
        pytest.fail("\n".join(report.findings), pytrace=False)
    assert report.faults > len(report.missed)
