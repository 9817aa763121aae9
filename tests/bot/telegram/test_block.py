"""The bot leaves a blocked group and ignores it, until the group is unblocked."""

import pytest

from bot.telegram.client.api import Json
from bot.telegram.inbound.routing.blocklist import Blocklist
from engine.game.messages import Reason, Rejection
from engine.service.core.chats import move_chat
from engine.service.core.context import Services
from engine.service.core.directory import read_room_at
from engine.service.operators.blocks import read_blocked_groups
from engine.store.tables import guesses
from testbed.fake_telegram import Chat, FakeTelegram, User
from testbed.room import ANA, Room
from testbed.rounds import live_boards, start_round, wait_for_score
from testbed.waiting import wait_until
from tests.bot.running import RunBot, choose_public_address, wait_until_idle
from tests.bot.telegram.blocking import block, has_bot_left, wait_until_left
from tests.support.databases import on_both
from tests.support.services import count_rows, queue_updates

pytestmark = [pytest.mark.usefixtures("no_chat_limits"), pytest.mark.slow_variants]


@pytest.fixture(autouse=True)
def quick_checks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("bot.telegram.inbound.routing.blocklist._INTERVAL_S", 0.02)
    monkeypatch.setattr("bot.telegram.inbound.routing.blocklist._IDLE_INTERVAL_S", 0.02)
    monkeypatch.setattr("bot.telegram.inbound.receiving.leaving._INTERVAL_S", 0.02)


@pytest.mark.parametrize("update_mode", ["polling", "webhook"])
async def test_blocked_forum_is_left_and_ignored_until_it_is_unblocked(
    services: Services, telegram: FakeTelegram, run_bot: RunBot, ana: User, update_mode: str
) -> None:
    forum = telegram.supergroup("Forum", ana, is_forum=True)
    topic_id = await forum.open_topic(ana, "Games")
    async with run_bot(**choose_public_address(update_mode)) as bot:
        right, wrong = await start_round(bot, forum, ana, topic_id=topic_id)
        await forum.send(ana, wrong, topic_id=topic_id)
        await wait_for_score(forum)
        await wait_until_idle(telegram, services.redis)
        await block(services, forum)
        await wait_until_left(forum)

    sent_count = len(forum.sent)
    async with run_bot(**choose_public_address(update_mode)):
        await forum.set_status(telegram.bot, "member")
        await forum.send(ana, right, topic_id=topic_id)
        await forum.send(ana, "/help")
        (board,) = live_boards(forum)
        press = await forum.press(ana, board, board.labels[0])
        await wait_until_left(forum)
        await wait_until_idle(telegram, services.redis)
        assert (len(forum.sent), press.answer.done()) == (sent_count, False)
        assert await count_rows(services, guesses) == 1

    await block(services, forum, is_blocked=False)
    async with run_bot(**choose_public_address(update_mode)):
        await forum.set_status(telegram.bot, "member")
        await wait_until(lambda: len(forum.sent) > sent_count, "the chat is reopened")
        await forum.send(ana, right, topic_id=topic_id)
        await forum.wait_for("cracked it")
    assert not has_bot_left(forum)


@pytest.mark.slow
@pytest.mark.parametrize(
    "notices", [("migrate_to_chat_id", "migrate_from_chat_id"), ("migrate_from_chat_id",), ()]
)
async def test_block_follows_a_group_that_is_upgraded_while_the_bot_is_down(
    services: Services, telegram: FakeTelegram, run_bot: RunBot, ana: User, notices: tuple[str, ...]
) -> None:
    small = telegram.group("Small", ana)
    await block(services, small)
    large = await small.migrate(notices)
    async with run_bot():
        await wait_until_left(large)
    assert await read_blocked_groups(services) == {small.id: large.id, large.id: large.id}


@pytest.mark.slow
async def test_bot_stays_in_a_blocked_basic_group_so_that_the_block_follows_its_upgrade(
    services: Services, telegram: FakeTelegram, run_bot: RunBot, ana: User
) -> None:
    small = telegram.group("Small", ana)
    await block(services, small)
    async with run_bot():
        await wait_until(lambda: telegram.calls["getChatAdministrators", 200], "it is checked")
        for _ in range(3):
            await small.send(ana, "/newgame")
            await wait_until_idle(telegram, services.redis)
        assert (small.sent, has_bot_left(small)) == ([], False)
        assert telegram.calls["getChatAdministrators", 200] == 1
        large = await small.migrate()
        await wait_until_left(large)
        await large.set_status(telegram.bot, "member")
        await large.send(ana, "/newgame")
        await wait_until_left(large)
    assert not any("I hid a code" in each.text for each in large.sent)


@on_both
@pytest.mark.parametrize("has_rounds", [False, True])
@pytest.mark.parametrize("is_old_blocked", [False, True])
async def test_supergroup_is_blocked_if_either_of_its_ids_was(
    services: Services, telegram: FakeTelegram, ana: User, *, has_rounds: bool, is_old_blocked: bool
) -> None:
    small = telegram.group("Small", ana)
    large = telegram.supergroup("Large", ana)
    await Room(services, small.id).post("/newgame")
    await Room(services, large.id).post("/newgame" if has_rounds else "/help")
    await block(services, small if is_old_blocked else large)
    for _notice in range(2):
        await move_chat(services, small.id, large.id)
    assert set((await read_blocked_groups(services)).values()) == {large.id}


async def test_queued_updates_of_a_blocked_group_are_deleted(
    services: Services, group: Chat, run_bot: RunBot
) -> None:
    await services.updates.queues[0].pause_queue()
    await queue_updates(services, group.id, 3)
    await block(services, group)
    async with run_bot():
        await wait_until_left(group)
        await wait_until_idle(group.telegram, services.redis)
    assert await services.updates.count_jobs() == 1, "only the notice that the bot has left"


async def test_requests_that_bypass_the_blocklist_neither_play_nor_reopen_the_group(
    services: Services, group: Chat
) -> None:
    room = Room(services, group.id)
    await block(services, group)
    assert await room.run(room.press(ANA), "/newgame") == Rejection(Reason.PAUSED_BY_OPERATOR)
    await room.post("/help")
    found = await read_room_at(services, room.location)
    assert found is not None
    assert found.is_unreachable


async def test_other_chats_and_malformed_updates_pass_the_blocklist(
    services: Services, group: Chat
) -> None:
    await block(services, group)
    blocklist = Blocklist(services)
    await blocklist.refresh()
    others: list[Json] = [{"message": {"chat": {"id": -5}}}, {"message": 7}, {"callback_query": {}}]
    blocked = {"message": {"chat": {"id": group.id}}}
    assert blocklist.drop_blocked([blocked, *others]) == others
