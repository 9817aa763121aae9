"""A hidden player is not named in the chat."""

from itertools import permutations

import pytest

from bot.settings import Settings
from engine.service.core.context import Services
from testbed.fake_telegram import Chat, User
from testbed.rounds import read_round, start_round, wait_for_score
from testbed.waiting import wait_until
from tests.support.databases import on_both

pytestmark = pytest.mark.usefixtures("no_chat_limits")


@on_both
async def test_removed_leader_leaves_the_board_until_guessing_again(
    bot: Settings, group: Chat, ana: User, ben: User
) -> None:
    _, wrong = await start_round(bot, group, ana)
    await group.send(ben, wrong)
    assert "Ben" in (await wait_for_score(group)).text
    await group.send_service(ana, {"left_chat_member": ben.to_dict()})
    assert "Ben" not in (await group.wait_for("👤")).text
    await group.send(ben, wrong)  # Telegram didn't report his return
    await group.wait_for("Ben", 2)


@on_both
@pytest.mark.usefixtures("short_wait_for_winner")
async def test_queued_guesses_of_an_ignored_player_are_shown_without_the_name(
    bot: Settings, services: Services, group: Chat, ana: User, ben: User
) -> None:
    right, wrong = await start_round(bot, group, ana)
    room_id = (await read_round(bot, group)).room_id
    lanes = services.guesses.of(room_id)

    async def is_queued() -> bool:
        return (await lanes.inspector.depth(room_id)).waiting == 3

    await lanes.hold(room_id, 60_000)
    await group.send(ana, wrong)
    await group.send(ben, right)
    late = await group.send(ben, wrong)
    await wait_until(is_queued, "the guesses wait")
    await group.send(ana, "/ignore", reply_to=late)
    await group.wait_for("I'll ignore")
    seen = len(group.sent)
    await lanes.hold(room_id, 0)
    await group.wait_for("cracked it")
    await group.wait_for("too late")
    assert "Ben" not in "".join(sent.text for sent in group.sent[seen:])


@pytest.mark.slow
async def test_summary_of_a_burst_does_not_name_an_ignored_player(
    bot: Settings, services: Services, group: Chat, ana: User, ben: User
) -> None:
    await start_round(bot, group, ana)
    round_ = await read_round(bot, group)
    lanes = services.guesses.of(round_.room_id)
    guesses = list(permutations(round_.theme.emoji_of(round_.secret)))[1:16]

    async def is_queued() -> bool:
        return (await lanes.inspector.depth(round_.room_id)).waiting == len(guesses)

    await lanes.hold(round_.room_id, 60_000)
    typed = [await group.send(ben, "".join(guess)) for guess in guesses]
    await wait_until(is_queued, "the guesses wait")
    await group.send(ana, "/ignore", reply_to=typed[0])
    await group.wait_for("I'll ignore")
    await lanes.hold(round_.room_id, 0)
    assert "Ben" not in (await group.wait_for("15 guesses by")).text
