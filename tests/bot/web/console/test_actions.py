"""A console action does what its confirmation showed, and says what it did."""

import json
import re

import pytest
from httpx import AsyncClient

from engine.game.messages import AdminAction
from engine.game.model import Account, ChatLocation
from engine.game.operations import Action, ActionType
from engine.ids import UPDATE
from engine.lanes import State, Submission
from engine.service.core.chats import close_chat, move_chat
from engine.service.core.context import Services
from engine.service.core.directory import register_private_room, register_room
from engine.service.core.queues.updates import group_of_chat
from engine.service.operators import actions
from engine.service.operators.blocks import UNKNOWN_TITLE, read_blocked_groups, set_block
from engine.service.operators.status import count_waiting, list_waiting_players, read_dead_by_room
from testbed.room import BEN, OLGA
from testbed.waiting import wait_until
from tests.bot.web.console.client import ask, list_console_actions, read, submit
from tests.support.databases import on_both
from tests.support.services import dead_letter_all, open_room, queue_updates


async def confirm(client: AsyncClient, form: dict[str, str]) -> str:
    """Submit a confirmation, and return the result that the next page shows."""
    response = await client.post("run", data=form, follow_redirects=True)
    (result,) = re.findall(r'role="status">(.*?)</p>', response.text, re.DOTALL)
    return str(result).strip()


async def test_drain_keeps_what_arrives_after_its_confirmation_was_shown(
    services: Services, client: AsyncClient
) -> None:
    room, room_id = await open_room(services, -1, guesses=3)
    await queue_updates(services, -1, 2)
    form = await ask(client, "drain", room=room_id)
    await room.post(await room.wrong(), BEN)
    await queue_updates(services, -1, 5)
    assert await confirm(client, form) == "Deleted 3 guesses and 2 updates."
    assert await confirm(client, form) == "Nothing was changed.", "it was submitted twice"
    assert (await count_waiting(services, room_id), await services.updates.count_jobs()) == (1, 5)
    assert await list_console_actions(services) == [
        Action(room_id, {"updates": 7}, {"updates": 5}, ActionType.DRAIN),
        Action(room_id, {"waiting": 4}, {"waiting": 1}, ActionType.DRAIN),
    ]


@pytest.mark.slow
@pytest.mark.parametrize(("thread_id", "deleted_count"), [(0, 4), (7, 2)])
async def test_drain_keeps_the_updates_of_other_topics(
    services: Services, client: AsyncClient, thread_id: int, deleted_count: int
) -> None:
    _, room_id = await open_room(services, -1, thread_id=thread_id)
    await open_room(services, -1, thread_id=8)
    in_topics = [{"message_thread_id": id_, "is_topic_message": True} for id_ in (7, 8)]
    in_general = [{}, {"message_thread_id": 7}]  # the second is a reply
    messages = [{"message": each | {"chat": {"id": -1}}} for each in (*in_topics, *in_general)]
    presses = [{"callback_query": message} for message in messages]
    group = group_of_chat(-1)
    await services.updates.enqueue_many(
        Submission(group, services.ids.mint(UPDATE), json.dumps(update).encode())
        for update in (*messages, *presses)
    )
    page = await read(client, "confirm", verb="drain", room=room_id)
    assert f"0 guesses and {deleted_count} updates" in page
    await submit(client, await ask(client, "drain", room=room_id))
    kept = await services.updates.of(group).inspector.browse(State.WAITING, group)
    assert len(kept) == 8 - deleted_count
    assert sum(b'"message_thread_id": 8' in job.payload for job in kept) == 2


async def test_drain_shows_the_total_of_all_rooms_or_of_one_player(
    services: Services, client: AsyncClient
) -> None:
    room, room_id = await open_room(services, -1, guesses=3)
    await room.post(await room.wrong(), BEN)
    await open_room(services, -2, guesses=2)
    await queue_updates(services, -1, 1)
    _, ben = await list_waiting_players(services, room_id)
    assert "<b>6 guesses and 1 update</b>" in await read(client, "confirm", verb="drain")
    page = await read(client, "confirm", verb="drain", room=room_id, player=ben.id)
    assert "<b>1 guess</b>" in page
    assert await confirm(client, await ask(client, "drain")) == "Deleted 6 guesses and 1 update."


async def test_drain_without_the_time_of_its_confirmation_deletes_nothing(
    services: Services, client: AsyncClient
) -> None:
    _, room_id = await open_room(services, -1, guesses=1)
    form = await ask(client, "drain", room=room_id)
    for cutoff in ("", "1 2 3", "soon"):
        assert await submit(client, form, cutoff=cutoff) == 400
    assert await count_waiting(services, room_id) == 1


@pytest.mark.slow
@pytest.mark.parametrize(("verb", "result"), [("delete dead", "Deleted"), ("redrive", "Requeued")])
async def test_action_on_dead_letters_keeps_those_that_failed_after_its_confirmation(
    services: Services, client: AsyncClient, verb: str, result: str
) -> None:
    room, room_id = await open_room(services, -1, guesses=2)
    await dead_letter_all(services, "KeyError")
    await room.post(await room.wrong(), BEN)
    form = await ask(client, verb)
    inspector = services.guesses.of(room_id).inspector
    shown_ms = await inspector.now_us() // 1_000

    async def is_later() -> bool:
        return await inspector.now_us() // 1_000 > shown_ms

    await wait_until(is_later, "a millisecond has passed")
    await dead_letter_all(services, "KeyError")
    assert await confirm(client, form) == f"{result} 2 guesses."
    assert len((await read_dead_by_room(services))[room_id]) == 1


@pytest.mark.slow
async def test_resume_applies_only_to_paused_rooms(services: Services, client: AsyncClient) -> None:
    room, room_id = await open_room(services, -1, "Chess")
    await open_room(services, -2, "Go")
    page = await read(client, "confirm", verb="resume")
    assert ("Nothing to resume" in page, "<form" in page) == (True, False)
    await actions.set_room_pause(services, OLGA, room_id, is_paused=True)
    form = await ask(client, "resume")
    assert form["question"] == "Resume “Chess”?"
    assert await confirm(client, form) == "Resumed 1 room."
    assert await confirm(client, form) == "Nothing was changed."
    assert len(await list_console_actions(services)) == 1
    assert [each.change for each in await room.messages(AdminAction)] == ["paused", "resumed"]


@on_both
async def test_pause_of_all_rooms_is_not_shown_as_a_pause_of_one(
    services: Services, client: AsyncClient
) -> None:
    _, room_id = await open_room(services, -1)
    await actions.set_global_pause(services, OLGA, is_paused=True)
    page = await read(client, "room", room=room_id)
    assert "all rooms paused" in page
    assert "resumes the room" not in page
    assert ">Pause<" not in page
    assert room_id in await read(client, "", kind="paused")
    assert "resume --all" in await read(client, "confirm", verb="resume", kind="paused")


async def test_group_is_blocked_and_unblocked_after_a_confirmation(
    services: Services, client: AsyncClient
) -> None:
    _, room_id = await open_room(services, -1001, "Spammers", thread_id=7)
    await open_room(services, -1002, "Friends")
    assert "chat -1001" in await read(client, "room", room=room_id)
    form = await ask(client, "block", room=room_id)
    assert form["question"] == "Block “Spammers”?"
    assert await read_blocked_groups(services) == {}
    await submit(client, form)
    assert await read_blocked_groups(services) == {-1001: -1001}

    blocked = await read(client, "", kind="blocked")
    assert ("Spammers" in blocked, "Friends" in blocked, "Unblock" in blocked) == (
        True,
        False,
        True,
    )
    pause = await read(client, "confirm", verb="pause", room=room_id)
    assert "The group is blocked" in pause
    assert "tries to notify" not in pause

    await submit(client, await ask(client, "unblock", room=room_id))
    assert await read_blocked_groups(services) == {}
    page = await read(client, "room", room=room_id)
    assert "The group was blocked" in page


async def test_blocked_group_is_listed_with_its_chat_id_and_not_as_paused(
    services: Services, client: AsyncClient
) -> None:
    await set_block(services, OLGA, ChatLocation(-1009, title=UNKNOWN_TITLE), is_blocked=True)
    assert "chat -1009" in await read(client, "", kind="blocked")
    for is_paused in (False, True):
        await actions.set_global_pause(services, OLGA, is_paused=is_paused)
        assert "No matching rooms." in await read(client, "", kind="paused")


async def test_blocked_group_that_floods_outside_its_rooms_is_named_and_can_be_unblocked(
    services: Services, client: AsyncClient
) -> None:
    room, room_id = await open_room(services, -1001, "<b>Spammers")
    await set_block(services, OLGA, room.location, is_blocked=True)
    services.metrics.traffic.updates[-1001, 7] += 100
    await services.heartbeat.beat()
    _, _, notice = (await read(client, "")).partition("Blocked chat -1001")
    notice, _, _ = notice.partition("</p>")
    assert "&lt;b&gt;Spammers" in notice
    assert f"verb=unblock&amp;room={room_id}" in notice


async def test_confirmation_of_a_block_shows_the_whole_forum(
    services: Services, client: AsyncClient
) -> None:
    room = await register_room(services, ChatLocation(-1001, 7, "Forum", has_topics=True))
    page = await read(client, "confirm", verb="block", room=room.id)
    assert "all topics</td>" in page
    assert "topic 7" not in page


async def test_private_chat_is_never_blocked_and_does_not_show_its_user_id(
    services: Services, client: AsyncClient
) -> None:
    room = await register_private_room(services, Account(987_654_321, "Ana"))
    page = await read(client, "room", room=room.id)
    assert "987654321" not in page
    assert "verb=block" not in page
    form = await ask(client, "pause", room=room.id)
    await submit(client, form, verb="block")
    assert await read_blocked_groups(services) == {}


async def test_history_names_a_group_whose_placeholder_room_is_gone(
    services: Services, client: AsyncClient
) -> None:
    for is_blocked in (True, False):
        await set_block(
            services, OLGA, ChatLocation(-9, title=UNKNOWN_TITLE), is_blocked=is_blocked
        )
    assert (await read(client, "history")).count("chat -9") == 2


async def test_pause_announces_an_attempt_to_notify_only_if_the_chat_is_reachable(
    services: Services, client: AsyncClient
) -> None:
    _, room_id = await open_room(services, -1)
    assert "tries to notify" in await read(client, "confirm", verb="pause", room=room_id)
    await close_chat(services, -1)
    assert "t be notified" in await read(client, "confirm", verb="pause", room=room_id)


@pytest.mark.slow
async def test_paused_room_is_not_listed_as_paused_once_it_is_blocked(
    services: Services, client: AsyncClient
) -> None:
    room, room_id = await open_room(services, -1)
    await actions.set_room_pause(services, OLGA, room_id, is_paused=True)
    await set_block(services, OLGA, room.location, is_blocked=True)
    assert "No matching rooms." in await read(client, "", kind="paused")


async def test_drain_names_a_player_whose_first_guess_is_still_queued(
    services: Services, client: AsyncClient
) -> None:
    room, room_id = await open_room(services, -1)
    await room.post(await room.wrong(), BEN)
    (ben,) = await list_waiting_players(services, room_id)
    page = await read(client, "confirm", verb="drain", room=room_id, player=ben.id)
    assert "<bdi>Ben</bdi>" in page


async def test_pause_of_an_unreachable_room_is_shown(
    services: Services, client: AsyncClient
) -> None:
    _, room_id = await open_room(services, -1)
    await actions.set_room_pause(services, OLGA, room_id, is_paused=True)
    await close_chat(services, -1)
    for path in ("", "room"):
        page = await read(client, path, room=room_id)
        assert "chat unreachable</span>" in page
        assert "paused by operators</span>" in page
        assert "The room resumes" not in page


@on_both
async def test_group_that_was_blocked_before_it_played_keeps_its_id_and_history(
    services: Services, client: AsyncClient
) -> None:
    unknown = ChatLocation(-9, title=UNKNOWN_TITLE)
    await set_block(services, OLGA, unknown, is_blocked=True)
    assert "unknown group -9" in await read(client, "history")
    await set_block(services, OLGA, unknown, is_blocked=False)
    _, room_id = await open_room(services, -9)
    _, other_id = await open_room(services, -99)
    assert (await read(client, "room", room=room_id)).count('data-label="Action"') == 2
    await move_chat(services, -9, -1009)
    assert (await read(client, "history", room=room_id)).count('data-label="Action"') == 2
    assert "No operator actions recorded" in await read(client, "history", room=other_id)
