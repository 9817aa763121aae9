"""Commands that change a round keep their order, and those of members don't hold up an admin."""

import pytest

from bot.telegram.client.api import Json
from bot.telegram.inbound.parsing.sanitizer import sanitize_update
from bot.telegram.inbound.routing.inbox import Inbox
from engine.game.messages import HelpPage, Rejection
from engine.service.core.context import Services
from engine.service.core.directory import read_room_at
from engine.service.core.queues.updates import urgent_group_of_chat
from engine.service.operators.actions import set_room_limits
from testbed.fake_telegram import Chat, FakeTelegram, User
from testbed.room import OLGA, Room, score_all
from testbed.waiting import wait_until
from tests.bot.telegram.inbound.entry import (
    build_crowd_updates,
    build_press,
    build_updates,
    handle_all,
    handling,
    is_paused,
    look_up_admins,
    open_inbox,
    read_counter,
)


def take_pending(telegram: FakeTelegram) -> list[Json]:
    pending = list(telegram.updates._updates.values())
    telegram.updates._updates.clear()
    return [each for update in pending if (each := sanitize_update(update, "codemojex_bot"))]


@pytest.mark.usefixtures("refill")
async def test_flood_of_newgame_commands_mostly_stays_out_of_the_way_of_admins(
    inbox: Inbox, services: Services, group: Chat
) -> None:
    await look_up_admins(services, inbox, group)
    for _ in range(2):
        await inbox.store(build_crowd_updates(group, "/newgame", people=40, each=1))
    await inbox.store(build_updates(group, group.owner, "/endgame"))
    urgent = urgent_group_of_chat(group.id)
    assert (await services.updates.of(urgent).inspector.depth(urgent)).waiting == 50 + 1
    assert await services.updates.count_jobs() == 50 + 1, "none may overtake in the regular group"
    assert read_counter(services, "rejections", bound="commands") == 30


async def test_crowd_that_presses_next_round_gets_answers_and_no_flood_notice(
    inbox: Inbox, services: Services, group: Chat
) -> None:
    await look_up_admins(services, inbox, group)
    crowd = [group.telegram.user("Player") for _ in range(80)]
    await inbox.store([await build_press(group, user, "/newgame") for user in crowd])
    await handle_all(services, inbox)
    answers = [press.answer for press in group.telegram.presses.values()]
    await wait_until(lambda: all(answer.done() for answer in answers), "all presses are answered")
    room = Room(services, group.id)
    assert (await room.round()).number == 1
    assert not await room.messages(Rejection)


async def test_pause_does_not_wait_for_the_command_slot_of_a_members_newgame(
    inbox: Inbox, playing: Room, group: Chat, ben: User
) -> None:
    await inbox.store(build_updates(group, ben, "/newgame"))
    await inbox.store(build_updates(group, group.owner, "/pause"))
    async with playing.services.command_slots.acquire(group.id), handling(inbox):
        await wait_until(lambda: is_paused(playing), "the room is paused")


@pytest.mark.parametrize("backlog", ["throttled", "winning"])
@pytest.mark.slow
async def test_waits_of_members_newgames_do_not_add_up_in_front_of_an_admin(
    inbox: Inbox, playing: Room, group: Chat, ben: User, backlog: str
) -> None:
    """No guess is scored, so twenty waits of 8 s each would exceed the timeout of the test."""
    room_id = (await playing.round()).room_id
    if backlog == "throttled":
        await set_room_limits(playing.services, OLGA, room_id, {"ceiling": 1})
        await inbox.store(build_crowd_updates(group, await playing.wrong(), people=2, each=2))
        await playing.post("/endgame")
    else:
        await inbox.store(build_updates(group, ben, await playing.secret()))
    await inbox.store(build_crowd_updates(group, "/newgame", people=20, each=1))
    await inbox.store(build_updates(group, group.owner, "/pause"))
    async with handling(inbox):
        await wait_until(lambda: is_paused(playing), "the room is paused")


@pytest.mark.usefixtures("refill")
async def test_admins_endgame_and_newgame_keep_their_order_after_a_database_outage(
    inbox: Inbox, playing: Room, group: Chat, monkeypatch: pytest.MonkeyPatch
) -> None:
    services = playing.services
    texts = ["/endgame", "/newgame easy"] * 2
    batch = [build_updates(group, group.owner, text)[0] for text in texts]
    batch += build_updates(group.telegram.supergroup("Other", group.owner), group.owner, "/g 🍕")

    async def fail(*_: object) -> None:
        raise ConnectionError

    with monkeypatch.context() as patch:
        patch.setattr("engine.store.rounds.find_rooms_and_players", fail)
        for _ in range(20):
            assert not await inbox.store(batch)
    assert await inbox.store(batch)
    await handle_all(services, inbox)
    assert (await playing.round()).number == 3
    assert not await playing.is_over()


async def test_newgame_does_not_overtake_the_greeting(services: Services, group: Chat) -> None:
    await group.set_status(group.telegram.bot, "left")
    take_pending(group.telegram)
    await group.set_status(group.telegram.bot, "member")
    await group.send(group.owner, "/newgame")
    async with open_inbox(services, group.telegram) as inbox:
        await inbox.store(take_pending(group.telegram))
        await handle_all(services, inbox)
    assert await Room(services, group.id).messages(HelpPage)


async def test_newgame_does_not_overtake_the_start_that_sets_the_language(
    inbox: Inbox, services: Services, telegram: FakeTelegram
) -> None:
    lola = telegram.user("Lola", language_code="es")
    chat = telegram.supergroup("Amigos", lola)
    await inbox.store([build_updates(chat, lola, text)[0] for text in ("/start", "/newgame")])
    await handle_all(services, inbox)
    room = await read_room_at(services, Room(services, chat.id).location)
    assert room is not None
    assert room.language == "es"


async def test_wrong_guess_in_a_running_topic_does_not_wait_for_a_command_in_a_paused_one(
    inbox: Inbox, services: Services, telegram: FakeTelegram, ana: User, ben: User
) -> None:
    forum = telegram.supergroup("Forum", ana, ben, is_forum=True)
    ids = [await forum.open_topic(ana, name) for name in ("Paused", "Running")]
    paused, running = (Room(services, forum.id, thread_id=id_, has_topics=True) for id_ in ids)
    await running.post("/newgame")
    await paused.post("/newgame")
    await paused.post("/pause")
    take_pending(telegram)
    await forum.send(ben, "/resume", topic_id=ids[0])
    await forum.send(ben, await paused.wrong(), topic_id=ids[0])
    await inbox.store(take_pending(telegram))
    await forum.send(ana, await running.wrong(), topic_id=ids[1])
    await inbox.store(take_pending(telegram))
    assert await score_all(services) == 1
