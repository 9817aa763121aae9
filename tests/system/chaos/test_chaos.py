import pytest

from tests.system.chaos.__main__ import run

pytestmark = pytest.mark.slow


async def test_nothing_is_lost_or_counted_twice_when_a_process_or_a_server_is_killed() -> None:
    """A short ``make chaos``."""
    outcomes = await run(["kill", "twice", "pause"], "a short one", is_polling=False)
    assert [outcome.breaches for outcome in outcomes] == [[]] * 3


async def test_acknowledged_batch_is_scored_after_the_poller_is_killed() -> None:
    (outcome,) = await run(["strand"], "a short one", is_polling=True)
    assert outcome.breaches == []


@pytest.mark.parametrize("is_polling", [False, True])
async def test_first_code_wins_when_a_process_or_a_server_is_killed(*, is_polling: bool) -> None:
    outcomes = await run(["race"] * 2, "a short one", is_polling=is_polling)
    assert [outcome.breaches for outcome in outcomes] == [[]] * 2
