"""Links and buttons still get a useful response if their target exists, is unknown or is gone."""

import pytest
from redis.asyncio import Redis

from bot.texts.render import Renderer
from engine import redis_keys
from testbed.fake_telegram import AUTO_FORWARD, Chat, FakeTelegram, User
from testbed.waiting import wait_until
from tests.bot.running import RunBot, wait_until_idle
from tests.bot.telegram.guessing import hold_messages

ADD_TO_GROUP = "/start@codemojex_bot play"


@pytest.mark.usefixtures("bot")
async def test_add_to_group_link_sends_welcome_unless_recently_sent(
    telegram: FakeTelegram, redis: Redis, group: Chat, ana: User
) -> None:
    await group.set_status(telegram.bot, "member")
    await group.wait_for("Welcome")
    await group.send(ana, ADD_TO_GROUP)
    await wait_until_idle(telegram, redis)
    assert sum("Welcome" in sent.text for sent in group.sent) == 1
    await redis.delete(redis_keys.recent_welcome(group.id, 0))  # a minute passes
    await group.send(ana, ADD_TO_GROUP)
    assert "▶ Play" in (await group.wait_for("Welcome", 2)).labels


async def test_start_link_received_before_membership_update_gets_same_welcome(
    telegram: FakeTelegram, run_bot: RunBot, group: Chat
) -> None:
    telegram.reads_all = False
    spanish = Renderer("es")
    async with run_bot(read_groups=False):
        await group.send(User(7, "Eva", language_code="es"), ADD_TO_GROUP)
        assert spanish.text("hello") in (await group.wait_for(spanish.text("welcome"))).text
        await group.set_status(telegram.bot, "member")
        await group.send(group.owner, "/rules")
        await group.wait_for(spanish.text("rules_title"))
    assert len(group.sent) == 2


@pytest.mark.usefixtures("bot")
async def test_round_opens_in_the_comments_after_a_reply_to_a_comment(
    group: Chat, ana: User, ben: User
) -> None:
    post = await group.send(AUTO_FORWARD, "News")
    comment = await group.send(ben, "Shall we play?", reply_to=post)
    await group.send(ana, "/newgame", reply_to=comment)
    assert await group.wait_for("Round 1") in group.list_comments(post)
    await group.send(ana, "/endgame")
    assert await group.wait_for("The round was stopped") in group.list_comments(post)


@pytest.mark.usefixtures("bot")
async def test_game_is_not_bound_to_an_ordinary_reply_thread(
    group: Chat, ana: User, ben: User, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("bot.telegram.outbound.plan._MOVE_MS", 600_000)  # never repost the board
    question = await group.send(ana, "Shall we play?")
    answer = await group.send(ben, "Yes", reply_to=question)
    await group.send(ana, "/newgame", reply_to=answer)
    await group.wait_for("Round 1")
    await group.send(ben, "/newgame", reply_to=answer)
    await group.wait_for("I posted the board a moment ago")
    await group.send(ana, "/endgame")
    assert (await group.wait_for("The round was stopped")).reply_to is not question


@pytest.mark.usefixtures("large_burst", "bot")
async def test_old_next_round_button_starts_round_in_the_thread_where_pressed(
    group: Chat, ana: User
) -> None:
    post = await group.send(AUTO_FORWARD, "News")
    reveals = []
    for number, place in enumerate((post, None), 1):
        await group.send(ana, "/newgame", reply_to=place)
        await group.wait_for(f"Round {number}")
        await group.send(ana, "/endgame")
        reveals.append(await group.wait_for("The round was stopped", number))
    for number, (reveal, place) in enumerate(zip(reveals, (post, None), strict=True), 3):
        await group.press(ana, reveal, "▶ Next round")
        assert (await group.wait_for(f"Round {number}")).reply_to is place
        await group.send(ana, "/endgame")
        await group.wait_for("The round was stopped", number)


@pytest.mark.usefixtures("large_burst", "bot")
async def test_newgame_under_another_channel_post_links_to_running_round(
    group: Chat, ana: User
) -> None:
    post, other_post = [await group.send(AUTO_FORWARD, "News") for _ in range(2)]
    await group.send(ana, "/newgame", reply_to=post)
    board = await group.wait_for("Round 1")
    comment = await group.send(ana, "Nice", reply_to=other_post)
    for number, (text, replied) in enumerate({"/newgame": other_post, "/board": comment}.items()):
        command = await group.send(ana, text, reply_to=replied)
        answer = await group.wait_for("but not under this post", number + 1)
        assert answer.reply_to is command
        assert answer.keyboard[0][0]["url"].endswith(f"/{board.id}?thread={post.id}")


@pytest.mark.usefixtures("large_burst", "bot")
async def test_queued_links_are_each_posted_under_their_own_channel_post(
    redis: Redis, group: Chat, ana: User
) -> None:
    post, *other_posts = [await group.send(AUTO_FORWARD, "News") for _ in range(3)]
    await group.send(ana, "/newgame", reply_to=post)
    await group.wait_for("Round 1")
    async with hold_messages(group.telegram, redis):
        commands = [await group.send(ana, "/board", reply_to=other) for other in other_posts]
    for number, command in enumerate(commands, 1):
        await group.wait_for("but not under this post", number)
        assert group.sent[number].message.reply_to is command


@pytest.mark.usefixtures("bot")
async def test_invalid_guess_reply_in_group_has_no_board_button(group: Chat, ana: User) -> None:
    await group.send(ana, "/newgame")
    await group.wait_for("Round 1")
    await group.send(ana, "/g hello")
    assert "The board" not in (await group.wait_for("/board shows which")).labels


@pytest.mark.usefixtures("bot")
async def test_button_from_before_migration_is_reported_as_expired(
    telegram: FakeTelegram, redis: Redis, ana: User
) -> None:
    small = telegram.group("Small", ana)
    await small.send(ana, "/start")
    welcome = await small.wait_for("Welcome")
    await small.send(ana, "/newgame")
    await small.wait_for("Round 1")
    await wait_until_idle(telegram, redis)
    large = await small.migrate()
    await wait_until(lambda: any("Round 1" in sent.text for sent in large.sent), "it has moved")
    press = await small.press(ana, welcome, "▶ Play")
    assert await press.answer == Renderer().text("toast_unknown")
