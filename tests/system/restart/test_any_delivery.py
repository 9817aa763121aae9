"""The same updates give the same result, whether they arrive one at a time or in one poll.

The exceptions, which docs/reliability.md lists too, are marked here and in ``evening.py``.
"""

from collections.abc import AsyncIterator, Callable
from functools import partial
from typing import Final

import pytest
from hypothesis import HealthCheck, given, settings, strategies as st

from engine.service.core.context import Services
from testbed.fake_telegram import FakeTelegram
from tests.bot.telegram.inbound.entry import open_inbox
from tests.system.restart.evening import PEOPLE, ChatKind, Clock, Evening, Step

pytestmark = [
    pytest.mark.slow,
    # Hypothesis looks for references to its generator, which `gc.freeze` hides.
    pytest.mark.filterwarnings("ignore:It looks like `register_random`"),
]

_GUESSES: Final = ["type code", "tap code", "type wrong", "tap wrong", "press Guess"]
_COMMANDS: Final = ["/pause", "/pause 5", "/resume", "/endgame", "/newgame", "/newgame normal 30"]
_BANS: Final = ["/ignore", "mute", "unmute"]
_STEP: Final = st.builds(
    Step,
    wait_s=st.sampled_from([0, 0, 0, 5, 5, 130, 400, 700]),
    who=st.sampled_from([PEOPLE[0], *PEOPLE]),
    action=st.sampled_from(_COMMANDS * 2 + _GUESSES + _BANS),
    topic=st.sampled_from([0, 0, 1]),
)
_LAST_WAIT_S: Final = st.sampled_from([5, 130, 9 * 3_600])


@pytest.fixture
def stopped(services: Services, monkeypatch: pytest.MonkeyPatch) -> Clock:
    clock = Clock(services)
    monkeypatch.setattr(services.clock, "now_ms", clock.now_ms)
    return clock


@pytest.fixture
async def build_evening(
    services: Services, telegram: FakeTelegram, stopped: Clock
) -> AsyncIterator[Callable[[ChatKind], Evening]]:
    async with open_inbox(services, telegram) as inbox:
        yield partial(Evening, services, telegram, inbox, stopped)


async def wait_promptly(evening: Evening, clock: Clock, wait_s: int) -> int:
    """Let time pass while the bot runs, and return how many seconds that were.

    Exception: a round that is started during downtime gets its full time once the bot is back.
    Only a few seconds pass in such a round, so that its deadline doesn't matter.
    """
    if await evening.has_new_round():
        wait_s = min(wait_s, 5)
    clock.date_s += wait_s
    await evening.deliver()
    return wait_s


@pytest.mark.parametrize("kind", ["group", "forum", "private"])
@settings(
    max_examples=60,
    deadline=None,
    database=None,
    derandomize=True,
    suppress_health_check=[HealthCheck.function_scoped_fixture],  # each example has its own chats
)
@given(
    steps=st.lists(_STEP, min_size=1, max_size=10),
    last_wait_s=_LAST_WAIT_S,
    is_scorer_first=st.booleans(),
)
async def test_downtime_changes_no_result(
    build_evening: Callable[[ChatKind], Evening],
    stopped: Clock,
    *,
    kind: ChatKind,
    steps: list[Step],
    last_wait_s: int,
    is_scorer_first: bool,
) -> None:
    prompt = build_evening(kind)
    await prompt.start()
    played = []
    for number, step in enumerate(steps):
        wait_s = await wait_promptly(prompt, stopped, step.wait_s)
        text = await prompt.write_text(step)
        await prompt.send(number, step, text)
        await prompt.deliver()
        played.append((step._replace(wait_s=wait_s), text))
    last_wait_s = await wait_promptly(prompt, stopped, last_wait_s)
    expected = await prompt.read_result()

    late = build_evening(kind)
    await late.start()
    for number, (step, text) in enumerate(played):
        stopped.date_s += step.wait_s
        await late.send(number, step, text)
    stopped.date_s += last_wait_s
    await late.deliver(is_scorer_first=is_scorer_first)
    assert await late.read_result() == expected
