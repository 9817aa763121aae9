"""A code from the Mini App waits for earlier commands, and its request learns of a rejection."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable

import httpx
import pytest

from bot.telegram.inbound.routing.inbox import Inbox
from engine.lanes import State, Submission
from engine.service.core.queues import updates
from testbed.fake_telegram import Chat
from testbed.http_client import open_http
from testbed.miniapp import MiniAppClient
from testbed.room import BEN, Room, score_all
from testbed.waiting import wait_until
from tests.bot.telegram.inbound.entry import build_updates, handle_all
from tests.bot.web.miniapp.serving import serve_local_miniapp

type SendCode = Callable[[str], Awaitable[httpx.Response]]


@pytest.fixture
async def send_code(playing: Room) -> AsyncIterator[SendCode]:
    """Post the code of the first round with a request ID."""
    round_ = await playing.round()
    async with (
        serve_local_miniapp(playing.services, playing.location, BEN) as address,
        open_http(base_url=address) as http,
    ):
        client = MiniAppClient(http)
        await client.open()
        await client.follow(limit=1)
        yield lambda id_: client.post("guess", id=id_, round=round_.id, guess=round_.secret)


async def queue_code_behind(
    command: str, inbox: Inbox, playing: Room, group: Chat, send_code: SendCode
) -> asyncio.Future[httpx.Response]:
    await inbox.store(build_updates(group, group.owner, command))
    response = asyncio.ensure_future(send_code("first-request"))

    async def is_waiting() -> bool:
        return await updates.count_ordered_updates(playing.services, group.id) == 2

    await wait_until(is_waiting, "the code waits")
    return response


@pytest.mark.parametrize(
    ("commands", "text"),
    [
        (["/pause"], "The game is paused here"),
        (["/pause", "/resume"], "paused"),
        (["/endgame"], "too late"),
        (["/endgame", "/newgame"], "too late"),
    ],
)
async def test_request_gets_the_rejection_of_a_code_that_has_waited(
    inbox: Inbox, playing: Room, group: Chat, send_code: SendCode, *, commands: list[str], text: str
) -> None:
    first, *later = commands
    pending = await queue_code_behind(first, inbox, playing, group, send_code)
    for command in later:
        await inbox.store(build_updates(group, group.owner, command))
    await handle_all(playing.services, inbox)
    response = await pending
    assert response.status_code == 409
    assert text in response.json()["text"]
    assert await score_all(playing.services) == 0


async def test_rejected_request_stays_rejected_after_resume_but_a_new_one_wins(
    inbox: Inbox, playing: Room, group: Chat, send_code: SendCode
) -> None:
    services = playing.services
    pending = await queue_code_behind("/pause", inbox, playing, group, send_code)
    urgent = updates.urgent_group_of_chat(group.id)
    _, job = await services.updates.of(urgent).inspector.browse(State.WAITING, urgent, 2)
    await handle_all(services, inbox)
    await pending
    await playing.post("/resume")

    repeated = await send_code("first-request")
    assert repeated.status_code == 409
    assert "was paused when you sent it" in repeated.json()["text"]
    # A repeat that arrives just before the rejection is saved is queued again.
    await services.updates.enqueue_many([Submission(urgent, job.id, job.payload, job.lane)])
    await handle_all(services, inbox)
    assert await score_all(services) == 0

    winning = asyncio.ensure_future(send_code("second-request"))
    await wait_until(lambda: score_all(services), "the code is scored")
    assert (await winning).status_code == 200
    assert await playing.is_over()
