"""A chat's use of Redis doesn't depend on how long it floods."""

import pytest
from redis.asyncio import Redis

from bot.telegram.inbound.routing.drafts import DraftEdit, Drafts, Edit
from bot.telegram.inbound.routing.inbox import Inbox
from engine import redis_keys
from engine.game.model import Account, ChatLocation
from engine.game.request_id import Press
from engine.ids import ROUND, RoundId
from engine.service.core.context import Services
from engine.service.core.requests import Outcome
from engine.service.workers.scoring import score_guesses
from testbed.fake_telegram import Chat, FakeTelegram, Fault, User
from testbed.room import Room, score_all
from testbed.rounds import start_round
from tests.bot.running import RunBot, wait_until_idle
from tests.bot.telegram.inbound.entry import build_crowd_updates, build_updates, limit_memory


@pytest.mark.slow
async def test_long_flood_of_guesses_leaves_memory_for_other_rooms(
    redis: Redis, inbox: Inbox, playing: Room, group: Chat, ben: User
) -> None:
    services = playing.services
    quiet = group.telegram.supergroup("Quiet", ben)
    quiet_room = Room(services, quiet.id)
    await quiet_room.post("/newgame")
    wrong = await playing.wrong()
    flooders = [group.telegram.user("Flooder") for _ in range(10)]

    async def flood(rounds: int) -> None:
        for _ in range(rounds):
            updates = [each for user in flooders for each in build_updates(group, user, wrong, 10)]
            assert await inbox.store(updates)
            await score_all(services)
            await services.messages.queues[0].delete_all_jobs()  # as if they were delivered

    await flood(20)
    memory = await redis.info("memory")
    async with limit_memory(redis, memory["used_memory"] + 1_000_000):
        await flood(200)  # a key for each of these guesses would take 2.7 MB
        assert await inbox.store(build_updates(quiet, ben, await quiet_room.secret()))
        await score_all(services)
    assert (await playing.round()).guess_count == 22_000
    assert await quiet_room.is_over()


async def test_guess_counts_once_if_it_is_redelivered_after_its_key_was_evicted(
    services: Services, inbox: Inbox, playing: Room, group: Chat, ben: User
) -> None:
    wrong = await playing.wrong()
    first = build_updates(group, ben, wrong)
    await inbox.store(first)
    await inbox.store(build_crowd_updates(group, wrong, people=25, each=40))
    await score_all(services)
    assert await services.guesses.queues[0].inspector.count_evicted_keys() == 1
    await inbox.store(first)
    await score_all(services)
    assert (await playing.round()).guess_count == 1_001


async def test_topics_of_a_forum_share_one_limit_on_idempotency_keys(
    services: Services, playing: Room
) -> None:
    await playing.post(await playing.wrong(), message_id=77)
    for thread_id in range(3):
        topic = Room(services, -7, thread_id=thread_id, has_topics=True)
        await topic.post("/newgame")
        wrong = await topic.wrong()
        for number in range(10):
            await topic.post_guesses([wrong] * 40, Account(100 + number, "Flooder"))
        await score_all(services)
    assert len(await services.redis.keys("emq:*:d:*")) == 1_001
    assert await topic.post(wrong, message_id=2_002) is Outcome.REPEATED
    assert await playing.post(await playing.wrong(), message_id=77) is Outcome.REPEATED


async def test_player_keeps_only_their_newest_drafts(services: Services, redis: Redis) -> None:
    drafts = Drafts(redis)
    round_ids = [RoundId(services.ids.mint(ROUND)) for _ in range(30)]
    for round_id in round_ids:
        await drafts.apply([DraftEdit(Press(1, round_id), ChatLocation(-1), round_id, Edit.ADD)])
    newest = {redis_keys.draft(-1, round_id, 1).encode() for round_id in round_ids[-10:]}
    assert set(await redis.keys("*:draft:*")) == newest


async def test_anonymous_guesses_leave_one_key_per_room(playing: Room, redis: Redis) -> None:
    for _ in range(3):
        await playing.post(await playing.wrong(), None)
        await playing.post("/endgame")
        await playing.post("/newgame")
    assert len(await redis.keys("*:refused:*")) == 1


async def test_paused_topic_leaves_nothing_in_the_queue_after_its_round(
    services: Services,
) -> None:
    topic = Room(services, thread_id=5, has_topics=True)
    await topic.post("/newgame")
    await topic.post(await topic.secret())
    await topic.post(await topic.wrong())
    (lanes,) = services.guesses.queues
    winning = await lanes.claim(1, 30_000)
    await topic.post("/pause")
    await score_guesses(services, winning)
    await lanes.complete(winning)
    await score_all(services)
    assert await services.guesses.count_jobs() == 0
    assert await lanes.inspector.find_groups_with_limits() == set()
    await topic.post("/newgame")
    assert await topic.is_over(), "the topic is still paused"


@pytest.mark.usefixtures("no_chat_limits")
@pytest.mark.parametrize("error", ["", "TOPIC_CLOSED", "message thread not found"])
async def test_topic_has_no_keys_after_its_round_has_ended(
    telegram: FakeTelegram, run_bot: RunBot, redis: Redis, ana: User, error: str
) -> None:
    forum = telegram.supergroup("Forum", ana, is_forum=True)
    topic_id = await forum.open_topic(ana, "Games")
    async with run_bot() as bot:
        right, _ = await start_round(bot, forum, ana, topic_id=topic_id)
        await wait_until_idle(telegram, redis)
        assert await redis.keys(f"*:{forum.id}:{topic_id}")
        if error:
            telegram.faults.append(Fault("sendMessage", times=99, status=400, description=error))
        await forum.send(ana, right, topic_id=topic_id)
        await wait_until_idle(telegram, redis)
    assert await redis.keys(f"*:{forum.id}:{topic_id}") == []
