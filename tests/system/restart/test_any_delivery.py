"""Neither the way in which updates are delivered, nor a limit, changes who wins.

The exceptions, which docs/reliability.md lists too, are marked here, in ``evening.py`` and in
``model.py``. `make chaos` runs the long form, with ``--hypothesis-profile=long``.
"""

from typing import Final, NamedTuple

import pytest
from hypothesis import HealthCheck, example, given, settings, strategies as st

from bot.settings import Settings
from engine.service.core.capacity import DEFAULT_CAPACITY
from tests.system.restart.evening import CAPS, PEOPLE, ChatKind, Evening, Setup, StartEvening, Step
from tests.system.restart.model import list_possible_winners
from tests.system.restart.posting import Conditions, Outage, Poster
from tests.system.restart.stepped_bot import UpdateMode

pytestmark = [
    pytest.mark.slow,
    # Hypothesis looks for references to its generator, which `gc.freeze` hides.
    pytest.mark.filterwarnings("ignore:It looks like `register_random`"),
]
_SETTINGS: Final = settings(
    deadline=None,
    database=None,
    derandomize=settings.get_current_profile_name() != "long",
    suppress_health_check=[HealthCheck.function_scoped_fixture, HealthCheck.too_slow],
)


# Under the default limits, downtime changes no result.

_GUESSES: Final = ["type code", "tap code", "type wrong", "tap wrong", "press Guess"]
_COMMANDS: Final = ["/pause", "/pause 5", "/resume", "/endgame", "/newgame", "/newgame normal 30"]
_BANS: Final = ["/ignore", "mute", "unmute"]
_WAITS_S: Final = [0, 0, 0, 5, 5, 130, 400, 700]
_WHO: Final = st.sampled_from([PEOPLE[0], *PEOPLE])
_STEP: Final = st.builds(
    Step,
    wait_s=st.sampled_from(_WAITS_S),
    who=_WHO,
    action=st.sampled_from(_COMMANDS * 2 + _GUESSES + _BANS),
    topic=st.sampled_from([0, 0, 1]),
)
_LAST_WAIT_S: Final = st.sampled_from([5, 130, 9 * 3_600])


def is_press(step: Step) -> bool:
    return step.action.startswith(("tap", "press"))


async def wait_promptly(evening: Evening, played: list[Step], wait_s: int) -> int:
    """Let time pass while the bot runs, and return how many seconds that were.

    Exception: a round that is started during downtime gets its full time once the bot is back.
    Exception: Telegram soon discards a press. Only a few seconds pass after either.
    """
    if await evening.has_new_round() or any(map(is_press, played)):
        wait_s = min(wait_s, 5)
    if wait_s:
        evening.pass_time(wait_s)
        await evening.bot.finish()
    return wait_s


async def send_dated(evening: Evening, number: int, step: Step, text: str) -> None:
    """Exception: a press has no date, so only an earlier message shows how late it was."""
    if is_press(step):
        await evening.send(number, step._replace(action="talk elsewhere"), "")
    await evening.send(number, step, text)


async def read_settled_result(evening: Evening) -> object:
    """A timer that a late command has set waits for the watermark, which is saved once a second."""
    evening.pass_time(1)
    await evening.bot.finish()
    return await evening.read_result()


@pytest.mark.parametrize("kind", ["group", "forum", "comments", "private"])
@settings(_SETTINGS, max_examples=_SETTINGS.max_examples // 4)
@example(
    steps=[Step(0, "Admin", "/pause 5", 0), Step(400, "Admin", "type wrong", 0)],
    last_wait_s=5,
    is_scorer_first=False,
)
@given(
    steps=st.lists(_STEP, min_size=1, max_size=10),
    last_wait_s=_LAST_WAIT_S,
    is_scorer_first=st.booleans(),
)
async def test_downtime_changes_no_result(
    start_evening: StartEvening,
    *,
    kind: ChatKind,
    steps: list[Step],
    last_wait_s: int,
    is_scorer_first: bool,
) -> None:
    prompt = await start_evening(Setup(kind, {}), "polling")
    played: list[Step] = []
    texts = []
    for number, step in enumerate(steps):
        played.append(step._replace(wait_s=await wait_promptly(prompt, played, step.wait_s)))
        texts.append(await prompt.write_text(step))
        await send_dated(prompt, number, step, texts[-1])
        await prompt.bot.finish()
    last_wait_s = await wait_promptly(prompt, played, last_wait_s)
    expected = await read_settled_result(prompt)

    late = await start_evening(Setup(kind, {}), "polling")
    for number, (step, text) in enumerate(zip(played, texts, strict=True)):
        late.pass_time(step.wait_s)
        await send_dated(late, number, step, text)
    late.pass_time(last_wait_s)
    await late.bot.miss_updates()
    await late.bot.restart()
    if is_scorer_first:
        await late.bot.receive_all()
        await late.bot.score()
    await late.bot.finish()
    assert await read_settled_result(late) == expected


# Under any limits, the first code wins.

_CODES: Final = ["type code", "type code", "tap code", "miniapp code"]
_THEMES: Final = [
    ["/pause", "/pause", "/pause 5", "/resume", "/resume"],
    ["/endgame", "/board", "/newgame"],
    ["/endgame", "/settings", "/ignore", *_CODES],
    ["type wrong", "tap wrong", "miniapp wrong", "flood", "crowd", "talk elsewhere"],
]
_STAGES: Final = ["nothing", "nothing", "receive some", "receive", "handle", "finish"]


class Move(NamedTuple):
    """A step, how far the bot gets afterwards, and whether it then crashes."""

    step: Step
    stage: str
    crashes: bool = False


@st.composite
def draw_setup(draw: st.DrawFn) -> Setup:
    """Each limit is as likely to be tiny as not, as in FoundationDB's simulation."""
    kind = draw(st.sampled_from(["group", "forum", "comments"]))
    values = st.sampled_from([None, None, 1, 2])
    drawn = {name: draw(values) for name in (*DEFAULT_CAPACITY._fields, *CAPS)}
    return Setup(kind, {name: value for name, value in drawn.items() if value})


@st.composite
def draw_moves(draw: st.DrawFn) -> list[Move]:
    """Draw a code, and some moves around it.

    Each example uses only a few kinds of moves, which makes rare sequences likelier:
    https://doi.org/10.1145/2338965.2336763 (swarm testing).
    """

    def choose_few[T](values: list[T], most: int) -> st.SearchStrategy[T]:
        return st.sampled_from(draw(st.lists(st.sampled_from(values), min_size=1, max_size=most)))

    waits_s = choose_few([0, 0, *_WAITS_S, 595], 3)
    stages = choose_few(_STAGES, 3)
    crashes = choose_few([False, False, True], 2)

    def build_move(actions: st.SearchStrategy[str]) -> st.SearchStrategy[Move]:
        step = st.builds(Step, waits_s, _WHO, actions, topic=st.just(0))
        return st.builds(Move, step, stages, crashes)

    themes = draw(st.lists(st.sampled_from(_THEMES), min_size=1, max_size=2))
    others = st.lists(
        build_move(st.sampled_from([*each for each in themes])), min_size=1, max_size=4
    )
    return [*draw(others), draw(build_move(st.sampled_from(_CODES))), *draw(others)]


async def play(evening: Evening, moves: list[Move]) -> None:
    bot = evening.bot
    is_receiving = True
    for number, (step, stage, crashes) in enumerate(moves):
        if step.wait_s:
            evening.pass_time(step.wait_s)
            await (bot.receive_all() if is_receiving else bot.miss_updates())
        if step.action.startswith("miniapp"):
            await bot.receive_all()  # Exception: the Mini App overtakes what Telegram still holds.
        await evening.send(number, step, await evening.write_text(step))
        is_receiving = stage not in {"nothing", "receive some"}
        if stage == "receive some":
            await bot.receive_some()
        if is_receiving:
            await bot.receive_all()
        if stage in {"handle", "finish"}:
            await bot.handle()
        if stage == "finish":
            await bot.score()
        if crashes:
            await bot.restart()


@pytest.mark.parametrize("mode", ["polling", "webhook"])
@settings(_SETTINGS)
@given(
    setup=draw_setup(), moves=draw_moves(), last_wait_s=_LAST_WAIT_S, is_urgent_first=st.booleans()
)
async def test_first_code_wins_under_any_limits(
    start_evening: StartEvening,
    *,
    mode: UpdateMode,
    setup: Setup,
    moves: list[Move],
    last_wait_s: int,
    is_urgent_first: bool,
) -> None:
    evening = await start_evening(setup, mode)
    bot = evening.bot
    bot.is_urgent_first = is_urgent_first
    await play(evening, moves)
    evening.pass_time(last_wait_s)
    await bot.miss_updates()
    await bot.receive_all()
    await bot.handle()
    await bot.restart()
    await bot.finish()
    events = evening.list_events()
    await evening.do("Admin", "/resume")  # a pause delays a queued win
    await bot.finish()
    player_cap = setup.tiny.get("player_cap", Settings.model_construct().player_cap)
    assert await evening.read_first_winner() in list_possible_winners(events, player_cap)


# By webhook, a code in time wins, and the round ends in time, whatever fails.

_START_S: Final = -25
_WAYS: Final = st.sampled_from(["type code", "tap code"])


@st.composite
def draw_conditions(draw: st.DrawFn) -> Conditions:
    talk_every_s = draw(st.sampled_from([1, 1, 1, 5, 15]))
    outages = []
    free_s = _START_S + 1
    for _ in range(draw(st.sampled_from([0, 1, 1, 2]))):
        start_s = free_s + draw(st.integers(0, 30))
        length_s = draw(st.sampled_from([1, 2, 3, 5, 7, 10, 15, 33, 65, 130]))
        outages.append(Outage(start_s, length_s, is_crash=draw(st.booleans())))
        free_s = outages[-1].end_s + talk_every_s + 1
    is_troubled = st.sampled_from([False, False, True])
    return Conditions(
        tuple(outages),
        talk_every_s,
        fail_every_s=draw(st.sampled_from([0, 0, 1, 5])),
        refuses_a_chat=draw(is_troubled),
        status_fails=draw(is_troubled),
        has_tapper=draw(is_troubled),
    )


@settings(_SETTINGS)
@example(
    conditions=Conditions((Outage(-2, 5),), status_fails=True),
    sent_s=0,
    way="tap code",
    late_way="tap code",
)
@given(
    conditions=draw_conditions(),
    sent_s=st.integers(-20, 0) | st.integers(1, 8),
    way=_WAYS,
    late_way=_WAYS,
)
async def test_webhook_waits_for_a_code_in_time_and_no_longer_than_stated(
    start_evening: StartEvening, *, conditions: Conditions, sent_s: int, way: str, late_way: str
) -> None:
    evening = await start_evening(Setup("group", {}), "webhook")
    poster = Poster(evening, conditions)
    await poster.start(_START_S)
    await poster.run_until(sent_s)
    first_id = evening.bot.telegram.updates.next_id
    await evening.do("Member", way)
    code_ids = range(first_id, evening.bot.telegram.updates.next_id)
    latest_end_s = conditions.find_latest_end_s()
    while poster.now_s <= latest_end_s and not await evening.room.is_over():
        await poster.run_until(poster.now_s + 1)
    has_ended_in_time = await evening.room.is_over()
    await evening.do("Admin", late_way)
    await evening.bot.finish()

    winners = {"Member"} if sent_s <= 0 else {None}
    if sent_s > 0 and way == "tap code":  # Exception: a press has no date.
        winners.add("Member")
    is_delayed = any(it.start_s <= sent_s < it.end_s <= sent_s + 2 for it in conditions.outages)
    if is_delayed and sent_s > -2:  # Exception: up to two seconds late, the arrival counts.
        winners.add(None)
    if poster.lost_ids.intersection(code_ids):  # Exception: the bot waits for one retry.
        winners.add(None)
    assert await evening.read_first_winner() in winners
    assert has_ended_in_time
