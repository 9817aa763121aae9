"""What scoring tells the chat, the player who pressed a button, and the Mini App."""

import json
from collections import Counter
from copy import replace

import pytest

from engine import redis_keys
from engine.game.messages import BoardUpdate, GuessResult, Leaderboard, RoundOver, Winner
from engine.game.model import NO_NAME
from engine.game.request_id import miniapp_request_id
from engine.service.core.directory import register_player
from engine.service.core.requests import Request
from engine.service.operators.actions import set_plan, set_room_limits
from engine.service.play.intake import GuessIntake
from engine.service.workers.messenger import PressAnswer
from engine.service.workers.scoring import ScoreWorker, score_guesses
from engine.service.workers.timing import record_latencies
from engine.store import rounds
from testbed.room import ANA, BEN, OLGA, Room, score_all, unsent
from testbed.waiting import wait_until
from tests.engine.service.deleting import finish_deletions, press_delete
from tests.engine.service.play.spelling import play, send, spell
from tests.support.databases import on_both
from tests.support.services import claim
from tests.support.tasks import running


async def submit(room: Room, request: Request, letters: str) -> None:
    """Enter a guess with buttons, in the chat or in the Mini App."""
    round_ = await room.round()
    emoji_ids, _ = round_.theme.parse_leading_emoji("".join(await spell(room, letters)))
    await GuessIntake(room.services).submit_emoji_ids(request, round_.id, tuple(emoji_ids))


async def test_each_typed_guess_gets_its_outcome_as_a_reply(room: Room) -> None:
    await room.post("/newgame")
    await play(room, "efgh efga aefg")
    await play(room, "aefg aegh abcd abcd")
    outcomes = [answer.outcome for answer in await room.messages(GuessResult)]
    assert outcomes == ["scored", "best", "best", "again", "scored", "late"]
    assert (await room.round()).guess_count == 6
    replies = [each for each in await unsent(room.services) if each.reply_to_id is not None]
    (reveal,) = [each for each in replies if isinstance(each.content, RoundOver)]
    assert reveal.reply_to_id == 7
    assert await room.services.messages.count_jobs() == len(await unsent(room.services))
    read_metric = room.services.metrics.registry.get_sample_value
    assert read_metric("codemojex_guesses_total", {"outcome": "best", "plan": "none"}) == 2
    await record_latencies(room.services)
    assert read_metric("codemojex_guess_seconds_count", {"rooms": "quiet"}) == 7
    assert room.services.metrics.scored_by_room.total() == 7


async def test_guess_is_in_time_if_the_bot_received_it_before_the_deadline(room: Room) -> None:
    services = room.services
    await room.post("/newgame")
    deadline_ms = services.clock.now_ms() - 60_000
    await submit(room, replace(room.press(ANA), received_ms=deadline_ms - 1), "abef")
    await send(room, "abcd", BEN)
    async with services.database.transaction() as sql:
        await rounds.update(sql, (await room.round()).id, deadline_ms=deadline_ms)
    await score_all(services)
    assert {answer.outcome for answer in await room.messages(GuessResult)} == {"best", "late"}


async def test_first_correct_guess_wins_and_round_over_message_replaces_board(
    room: Room,
) -> None:
    await room.post("/newgame")
    await play(room, "aefg")  # a round of one player is not on the leaderboard
    edits = len(await room.messages(BoardUpdate))
    await send(room, "abcd", BEN)
    await send(room, "abcd", ANA)
    await score_all(room.services)
    await room.post("/top")
    (top,) = await room.messages(Leaderboard)
    assert top.all_time == (Winner(1, "Ben", 3),)
    assert len(await room.messages(BoardUpdate)) == edits


async def test_win_in_one_room_does_not_delay_boards_in_other_rooms(room: Room) -> None:
    other = Room(room.services, -1002)
    for each in (room, other):
        await each.post("/newgame")
    edits = len(await room.messages(BoardUpdate))
    await send(room, "abcd")
    await play(other, "abef")
    assert len(await room.messages(BoardUpdate)) == edits + 1


async def test_button_and_mini_app_guesses_edit_board_and_are_posted_only_if_best(
    room: Room,
) -> None:
    services = room.services
    await room.post("/newgame")
    edits = len(await room.messages(BoardUpdate))
    player_id = await register_player(services, BEN)
    in_miniapp = Request(room.location, BEN, miniapp_request_id(player_id, "guess"))
    presses = [room.press(ANA), room.press(ANA)]
    toasts: dict[str, str] = {}

    def show_toast(answer: PressAnswer) -> None:
        toasts[answer.press.request_id] = answer.result.outcome

    for request, letters in zip([*presses, in_miniapp], ["abef", "aefg", "aegh"], strict=True):
        await submit(room, request, letters)
        jobs = await claim(services)
        await score_guesses(services, jobs, show_toast)
        await services.guesses.queues[0].complete(jobs)
    assert toasts == {presses[0].request_id: "best", presses[1].request_id: "scored"}
    assert [answer.outcome for answer in await room.messages(GuessResult)] == ["best"]
    assert len(await room.messages(BoardUpdate)) == edits + 3


async def test_quiet_room_is_scored_before_a_busy_room_that_guessed_earlier(room: Room) -> None:
    services = room.services
    quiet = Room(services, -1002)
    for each, guesses in ((room, "efgh efga aefg aegh"), (quiet, "efgh")):
        await each.post("/newgame")
        await send(each, guesses)
    async with services.redis.pubsub() as changes:
        await changes.subscribe(redis_keys.CHANGES)
        async with running(ScoreWorker(services, lambda _: None, lease_ms=30_000).run):
            first_commit = await wait_until(
                lambda: changes.get_message(ignore_subscribe_messages=True), "a batch is scored"
            )
    room_ids, _ = json.loads(first_commit["data"])
    assert room_ids == [(await quiet.round()).room_id]


@pytest.mark.slow
@on_both
async def test_large_batch_writes_three_replies_that_hold_every_result(room: Room) -> None:
    await room.post("/newgame")
    guesses = [await room.wrong(number % 7) for number in range(40)]
    for guess in guesses:
        await room.post(guess)
    await score_all(room.services)
    first, *others = await room.messages(GuessResult)
    assert len(others) == 2
    assert ["".join(each.guess.emoji) for each in (*first.earlier, first, *others)] == guesses


async def test_late_guesses_do_not_share_a_row_with_counted_ones(room: Room) -> None:
    await room.post("/newgame")
    await play(room, "efgh efga aefg aegh abcd efgh efga")
    replies = await room.messages(GuessResult)
    assert [len(each.earlier) for each in replies if each.is_counted] == [1, 0, 0]
    assert [each.earlier for each in replies if not each.is_counted] == [(), ()]


async def test_deleteme_removes_the_name_from_results_that_share_a_row(room: Room) -> None:
    await room.post("/newgame")
    await send(room, "efgh", BEN)
    await play(room, "efga aefg aegh")
    await press_delete(room, BEN)
    await finish_deletions(room.services)
    first, *_ = await room.messages(GuessResult)
    assert [each.guess.name for each in first.earlier] == [NO_NAME]


async def test_scored_guesses_are_counted_by_plan_with_a_limited_number_of_labels(
    room: Room, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("engine.service.core.telemetry.metrics._MAX_PLANS", 2)
    services = room.services
    await room.post("/newgame")
    room_id = (await room.round()).room_id
    for plan in ("gold", "silver", "tin", "lead", "gold", None):
        if plan is not None:
            await set_plan(services, OLGA, plan, {})
        await set_room_limits(services, OLGA, room_id, {"plan": plan})
        await room.post(await room.wrong())
        await score_all(services)
    counts = Counter()
    (metric,) = services.metrics.registry.restricted_registry(["codemojex_guesses_total"]).collect()
    for sample in metric.samples:
        counts[sample.labels["plan"]] += sample.value
    assert counts == {"gold": 2, "silver": 1, "_other": 2, "none": 1}
