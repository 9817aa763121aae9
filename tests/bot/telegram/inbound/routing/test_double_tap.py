"""A second tap on *Guess* leaves the winner's toast on the screen."""

from bot.telegram.inbound.routing.inbox import Inbox
from engine import redis_keys
from testbed.fake_telegram import Chat, User
from testbed.room import Room, score_all
from tests.bot.telegram.inbound.entry import build_winning_presses


async def test_only_a_double_tap_on_guess_is_not_told_that_the_round_is_over(
    inbox: Inbox, playing: Room, group: Chat, ben: User, ana: User
) -> None:
    round_ = await playing.round()

    async def press(user: User, index: int) -> str:
        update = (await build_winning_presses(round_, group, user))[index]
        await inbox.store([update])
        return await group.telegram.presses[update["callback_query"]["id"]].answer

    await inbox.store(list(await build_winning_presses(round_, group, ben)))
    await score_all(playing.services)
    draft = redis_keys.draft(group.id, round_.id, ben.id)
    await playing.services.redis.expire(draft, redis_keys.DRAFT_TTL_S + 60)  # stops its ageing
    assert await press(ben, -1) == ""
    assert "That round is over" in await press(ben, 0)
    assert "That round is over" in await press(ana, -1)
    await playing.services.redis.expire(draft, redis_keys.DRAFT_TTL_S - 3)
    assert "That round is over" in await press(ben, -1)
