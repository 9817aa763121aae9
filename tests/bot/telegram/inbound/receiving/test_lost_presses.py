"""Presses that were lost or shed never leave a guess that nobody entered."""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

import pytest

from bot.telegram.client.api import Json, open_bot
from bot.telegram.inbound.receiving.shedding import Shedder
from engine import redis_keys
from testbed.fake_telegram import Chat, User
from testbed.room import Room, score_all
from testbed.waiting import wait_until
from tests.bot.running import build_poller, make_settings
from tests.bot.telegram.blocking import block
from tests.bot.telegram.inbound.entry import build_press, build_tapped_guess
from tests.support.tasks import running


@asynccontextmanager
async def polling(room: Room, chat: Chat) -> AsyncIterator[None]:
    """Poll as a new process, and fetch everything before leaving."""
    telegram = chat.telegram
    async with open_bot(make_settings(telegram)) as bot:
        await bot.initialize()
        poller = build_poller(room.services, bot)
        await poller._inbox.blocklist.refresh()
        async with running(poller.run):
            yield
            await wait_until(lambda: not telegram.updates, "the bot has fetched everything")
        await room.services.background.cancel()


async def poll_in_new_process(room: Room, chat: Chat) -> None:
    async with polling(room, chat):
        pass
    await score_all(room.services)


async def lose_an_update(chat: Chat, user: User) -> None:
    for _ in range(2):
        chat.telegram.updates.next_id += 1
        await chat.send(user, "Hello")
        await chat.telegram.updates.wait_until_acknowledged()


async def press_guess_after(room: Room, chat: Chat, user: User, keys: Sequence[int]) -> str:
    *_, guess = await tap_keys(room, chat, user, [*keys, "g"])
    return await chat.telegram.presses[guess["callback_query"]["id"]].answer


async def tap_keys(room: Room, chat: Chat, user: User, keys: Sequence[int | str]) -> list[Json]:
    """Tap the emoji at some positions of the code, and *Guess* for "g"."""
    round_ = await room.round()
    digits = round_.id.removeprefix("GAM")
    indexes = [round_.keyboard.index(emoji_id) for emoji_id in round_.secret]
    data = [f"t{digits}:{indexes[key]}" if isinstance(key, int) else f"g{digits}" for key in keys]
    return [await build_press(chat, user, each) for each in data]


@pytest.mark.parametrize("loss", ["expired", "shed"])
async def test_draft_that_lost_its_first_tap_does_not_absorb_the_next_guess(
    playing: Room, group: Chat, ben: User, monkeypatch: pytest.MonkeyPatch, loss: str
) -> None:
    await group.send(ben, "Hello")
    await poll_in_new_process(playing, group)
    lost, *_ = await build_tapped_guess(playing, group, ben)
    await build_tapped_guess(playing, group, ben)
    if loss == "expired":
        group.telegram.updates.acknowledge(lost)
    else:

        def shed(_self: Shedder, updates: list[Json], *_: object) -> list[Json]:
            return [each for each in updates if each["update_id"] != lost["update_id"]]

        monkeypatch.setattr(Shedder, "shed", shed)
    await poll_in_new_process(playing, group)
    round_ = await playing.round()
    assert (round_.guess_count, round_.winner_id is not None) == (1, True)


@pytest.mark.parametrize(("has_gap", "guess_count"), [(False, 1), (True, 0)])
async def test_draft_from_before_a_downtime_goes_on_only_if_no_update_was_lost(
    playing: Room, group: Chat, ben: User, *, has_gap: bool, guess_count: int
) -> None:
    await tap_keys(playing, group, ben, [3, 2])
    await poll_in_new_process(playing, group)
    if has_gap:
        for lost in await tap_keys(playing, group, ben, [1, 0, "g", 2, 3]):
            group.telegram.updates.acknowledge(lost)
    await group.send(ben, "Hello")
    await poll_in_new_process(playing, group)
    await tap_keys(playing, group, ben, [1, 0, "g"])
    await poll_in_new_process(playing, group)
    assert (await playing.round()).guess_count == guess_count


async def test_short_draft_is_kept_without_a_loss(playing: Room, group: Chat, ben: User) -> None:
    await tap_keys(playing, group, ben, [0, 1, 2, "g", 3, "g"])
    await poll_in_new_process(playing, group)
    assert await playing.is_over()


async def test_damaged_position_does_not_stop_polling(
    playing: Room, group: Chat, ben: User
) -> None:
    await playing.services.redis.set(redis_keys.LAST_UPDATE, "oops")
    await build_tapped_guess(playing, group, ben)
    await poll_in_new_process(playing, group)
    assert await playing.is_over()


async def test_draft_starts_anew_after_the_queue_at_telegram_was_full(
    playing: Room, group: Chat, ben: User, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("testbed.fake_telegram.updates._MAX_PENDING", 300)
    monkeypatch.setattr("bot.telegram.inbound.routing.lost_presses.NEARLY_FULL", 270)
    for _ in range(298):
        await group.send(ben, "Hello")
    await tap_keys(playing, group, ben, [3, 2, 1, 0, "g", 2, 3])  # only the first two fit
    async with polling(playing, group):
        await wait_until(lambda: not group.telegram.updates, "the bot has caught up")
        await tap_keys(playing, group, ben, [1, 0, "g"])
    assert await score_all(playing.services) == 0


async def test_toast_says_that_a_draft_is_empty_once_a_loss_has_cleared_it(
    playing: Room, group: Chat, ben: User
) -> None:
    async with polling(playing, group):
        await lose_an_update(group, ben)
        assert await press_guess_after(playing, group, ben, [0, 1, 2]) == "Tap 4 emoji first"


async def test_short_draft_is_kept_in_a_round_that_started_after_a_loss(
    playing: Room, group: Chat, ben: User
) -> None:
    async with polling(playing, group):
        await lose_an_update(group, ben)
        await playing.post("/endgame")
        await playing.post("/newgame")
        assert "One more emoji" in await press_guess_after(playing, group, ben, [0, 1, 2])
        await tap_keys(playing, group, ben, [3, "g"])
    await score_all(playing.services)
    assert await playing.is_over()


async def test_dropped_press_leaves_the_drafts_in_other_chats_alone(
    playing: Room, group: Chat, ben: User
) -> None:
    blocked = group.telegram.group("Blocked", ben)
    await block(playing.services, blocked)
    await tap_keys(playing, group, ben, [0, 1])
    await tap_keys(playing, blocked, ben, [0])
    await tap_keys(playing, group, ben, [2, 3, "g"])
    await poll_in_new_process(playing, group)
    assert await playing.is_over()
