"""Playing with buttons: the board, drafts, and scores shown as toasts."""

import asyncio
import hashlib
import re
from itertools import permutations

import pytest
from redis.asyncio import Redis

from bot.settings import Settings
from engine import redis_keys
from testbed.fake_telegram import Chat, FakeTelegram, Fault, User
from testbed.rounds import list_keys, live_boards, read_round, start_round, tap, wait_for_score
from testbed.waiting import wait_until
from tests.bot.running import RunBot, choose_public_address, wait_until_idle
from tests.support.bugs import capture_logs

pytestmark = pytest.mark.slow_variants


async def choose_wrong_guess(bot: Settings, chat: Chat) -> list[str]:
    """Choose a guess that gets points and doesn't win, whatever the secret is."""
    round_ = await read_round(bot, chat)
    secret = round_.theme.emoji_of(round_.secret)
    return list(reversed(secret))


@pytest.mark.usefixtures("quick_deletions")
async def test_round_can_be_played_with_buttons_in_privacy_mode(
    telegram: FakeTelegram, run_bot: RunBot, group: Chat, ana: User, ben: User
) -> None:
    telegram.reads_all = False
    async with run_bot(read_groups=False) as bot:
        await start_round(bot, group, ana, "normal")
        round_ = await read_round(bot, group)
        secret = round_.theme.emoji_of(round_.secret)
        one, two, three, four, five = secret
        assert await tap(group, ana, one, two) == f"{one}{two}▫️▫️▫️"
        assert (
            await tap(group, ben, five, four, three, two, one)
            == f"{five}{four}{three}{two}{one}  Guess, or ⌫ to change it"
        )
        assert await tap(group, ana, "⌫") == f"{one}▫️▫️▫️▫️"
        assert await tap(group, ben, "Guess") == f"{five}{four}{three}{two}{one}  52%, best so far!"
        assert "52%" in await tap(group, ben, "Mine")
        assert await tap(group, ben, one) == f"{one}▫️▫️▫️▫️", "after a guess the next one begins"
        assert (
            await tap(group, ana, *secret[1:], "Guess") == f"{''.join(secret)}  You cracked it! 🎉"
        )
        reveal = await group.wait_for("Ana\u2069 cracked it!")
        assert "2 guesses by 2 players" in reveal.text
        await wait_until(lambda: not live_boards(group), "the board is gone")
        next_round = await group.press(ben, reveal, "▶ Next round")
        assert await next_round.answer == ""
        await group.wait_for("Round 2")
        assert len(live_boards(group)) == 1
    telegram.assert_clean()


@pytest.mark.usefixtures("no_api_timeout")
async def test_shutdown_cancels_background_calls_before_closing_connections(
    run_bot: RunBot, group: Chat, ana: User
) -> None:
    faults = group.telegram.faults
    faults.append(Fault("answerCallbackQuery", delay_ms=600_000))
    faults.append(Fault("getChatAdministrators", delay_ms=600_000))
    with capture_logs() as logs:
        async with run_bot() as bot:
            await start_round(bot, group, ana)
            await group.press(ana, live_boards(group)[-1], "Rules")
            await group.send(ana, "/pause")
            await wait_until(lambda: not faults, "a toast and a lookup hang")
    assert "telegram_call_failed" not in [log["event"] for log in logs]


async def test_redelivered_button_press_counts_once(
    telegram: FakeTelegram, bot: Settings, group: Chat, ana: User, ben: User, *, redis: Redis
) -> None:
    await start_round(bot, group, ana)
    board = live_boards(group)[-1]
    first, *others = await choose_wrong_guess(bot, group)
    press = await group.press(ben, board, first)
    await press.answer
    await group.press_again(press)
    assert await tap(group, ben, *others) == f"{first}{''.join(others)}  Guess, or ⌫ to change it"
    guesses = [await group.press(ben, board, "Guess") for _ in range(2)]
    await group.press_again(guesses[0])
    assert "%" in await guesses[0].answer
    assert await guesses[1].answer == "", "a double tap leaves the score on the screen"
    draft = redis_keys.draft(group.id, (await read_round(bot, group)).id, ben.id)
    await redis.expire(draft, redis_keys.DRAFT_TTL_S - 3)
    assert await tap(group, ben, "Guess") == "You've sent that guess. Tap your next one!"
    await tap(group, ben, first, *others)
    assert ", tried before" in await tap(group, ben, "Guess")
    assert (await read_round(bot, group)).guess_count == 2
    telegram.assert_clean()


async def test_button_presses_redelivered_in_any_order_have_no_effect(
    telegram: FakeTelegram, bot: Settings, group: Chat, ana: User
) -> None:
    await start_round(bot, group, ana)
    board = live_boards(group)[-1]
    first, second, third, fourth = board.labels[:4]
    presses = []
    for label in (first, second, "Guess", third):  # that guess is too short
        presses.append(await group.press(ana, board, label))
        await presses[-1].answer
    for press in (presses[2], presses[3], presses[0], presses[1], presses[2]):
        await group.press_again(press)
    assert (
        await tap(group, ana, fourth) == f"{first}{second}{third}{fourth}  Guess, or ⌫ to change it"
    )
    await group.press_again(presses[2])
    assert await tap(group, ana, "⌫") == f"{first}{second}{third}▫️"
    telegram.assert_clean()


@pytest.mark.parametrize("has_message", [True, False])
async def test_buttons_of_old_messages_work_in_their_own_topic(
    telegram: FakeTelegram, bot: Settings, ana: User, *, has_message: bool
) -> None:
    forum = telegram.supergroup("Forum", ana, is_forum=True)
    topic_id = await forum.open_topic(ana, "Games")
    right, _ = await start_round(bot, forum, ana, topic_id=topic_id)
    board = live_boards(forum)[-1]
    tap_of_old_board = await forum.press(
        ana, board, board.labels[0], is_old=True, has_message=has_message
    )
    assert "▫️▫️▫️" in await tap_of_old_board.answer
    await forum.send(ana, right, topic_id=topic_id)
    reveal = await forum.wait_for("cracked it")
    next_round = await forum.press(
        ana, reveal, "▶ Next round", is_old=True, has_message=has_message
    )
    assert await next_round.answer == ""
    assert (await forum.wait_for("Round 2")).topic_id == topic_id
    telegram.assert_clean()


async def test_button_press_with_unknown_room_and_no_message_gets_a_toast(
    bot: Settings, group: Chat, ana: User
) -> None:
    await start_round(bot, group, ana)
    board = live_boards(group)[-1]
    for data in ("/newgame", "r00000000000/newgame"):
        press = await group.press(ana, board, data=data, has_message=False)
        assert "That round is over" in await press.answer


async def test_non_member_cannot_play_by_forging_an_inline_callback_query(
    telegram: FakeTelegram, bot: Settings, group: Chat, ana: User
) -> None:
    await start_round(bot, group, ana)
    board = live_boards(group)[-1]
    press = await group.press(telegram.user("Stranger"), board, board.labels[0], is_inline=True)
    assert "doesn't work" in await press.answer


@pytest.mark.usefixtures("no_deletions")
async def test_old_foreign_and_forged_buttons_get_a_toast_and_change_nothing(
    telegram: FakeTelegram, bot: Settings, group: Chat, ana: User, ben: User
) -> None:
    right, _ = await start_round(bot, group, ana)
    old = live_boards(group)[-1]
    old_buttons = [button["callback_data"] for row in old.keyboard for button in row]
    await group.send(ana, right)
    await group.wait_for("cracked it")
    await start_round(bot, group, ana)
    elsewhere = telegram.supergroup("Elsewhere", ana)
    await start_round(bot, elsewhere, ana)
    foreign_buttons = [
        button["callback_data"] for row in live_boards(elsewhere)[-1].keyboard for button in row
    ]
    # The last button shows this chat's rules.
    for data in (*old_buttons[:-1], *foreign_buttons[:-1], f"t{'0' * 11}:99"):
        press = await group.press(ben, old, data=data)
        assert await press.answer == "That round is over. /board shows the current one.", data
    old_vote = f"/endgame {(await read_round(bot, group)).id}"
    for data in ("x", "g", "g" * 64, old_vote):
        assert "doesn't work" in await (await group.press(ben, old, data=data)).answer
    current = live_boards(group)[-1].keyboard[0][0]["callback_data"]
    assert "▫️▫️▫️▫️" in await (await group.press(ben, old, data=current.replace(":0", ":99"))).answer
    assert "Only this chat's admins" in await (await group.press(ben, old, data="/resume")).answer
    assert "already running" in await (await group.press(ben, old, data="/newgame")).answer
    round_ = await read_round(bot, group)
    assert round_.deadline_ms is not None
    assert round_.ended_ms is None
    telegram.assert_clean()


async def wait_for_missed_score(chat: Chat, user: User) -> None:
    """Press *Mine* until its toast begins with the score that came too late."""

    async def is_shown() -> bool:
        return "%, best so far!  ·  " in await tap(chat, user, "Mine")

    await wait_until(is_shown, "a toast has the missed score")


async def test_button_presses_missed_scores_and_links_work_in_webhook_mode(
    telegram: FakeTelegram, run_bot: RunBot, group: Chat, ana: User
) -> None:
    async with run_bot(**choose_public_address("webhook")) as bot:
        await start_round(bot, group, ana)
        board = live_boards(group)[-1]
        labels = await choose_wrong_guess(bot, group)
        assert await tap(group, ana, *labels)
        await group.press(ana, board, "Guess", is_expired=True)
        await wait_for_missed_score(group, ana)
        await group.send(ana, "/today")
        link = await group.press(ana, await group.wait_for("a new code every day"), "Daily puzzle")
        await link.answer
        assert "?start=" in link.url
    telegram.assert_clean()


@pytest.mark.parametrize("size", ["easy", "normal", "classic"])
async def test_two_players_press_concurrently_at_every_board_size(
    bot: Settings, group: Chat, ana: User, ben: User, size: str
) -> None:
    await start_round(bot, group, ana, size)
    labels = await choose_wrong_guess(bot, group)
    await asyncio.gather(tap(group, ana, *labels), tap(group, ben, *labels))
    scores = await asyncio.gather(tap(group, ana, "Guess"), tap(group, ben, "Guess"))
    assert all("".join(labels) in score for score in scores)
    await wait_for_score(group)
    assert (await read_round(bot, group)).player_count == 2
    assert len(group.sent) <= 3
    group.telegram.assert_clean()


@pytest.mark.slow
async def test_button_guesses_from_many_players_stay_within_rate_limits(
    telegram: FakeTelegram, bot: Settings, group: Chat, ana: User
) -> None:
    await start_round(bot, group, ana)
    labels = list_keys(live_boards(group)[-1])

    async def play(number: int) -> None:
        player = telegram.user(f"P{number}")
        for guess in range(2):
            # A guess that repeats an emoji cannot win.
            shown = [labels[(number + guess + place) % 8] for place in (0, 1, 2, 0)]
            await tap(group, player, *shown)
            assert "".join(shown) in await tap(group, player, "Guess")

    await asyncio.gather(*(play(number) for number in range(40)))
    await group.wait_for("% \u2068P")
    assert (await read_round(bot, group)).guess_count == 80
    assert len(group.sent) <= 20
    telegram.assert_clean()


async def test_forged_button_press_does_not_delete_round_over_message(
    telegram: FakeTelegram, bot: Settings, group: Chat, ana: User
) -> None:
    right, _ = await start_round(bot, group, ana)
    await group.send(ana, right)
    reveal = await group.wait_for("cracked it")
    await start_round(bot, group, ana)
    for button in live_boards(group)[-1].keyboard[-1][:3]:
        forged = await group.press(ana, reveal, data=button["callback_data"])
        await forged.answer
    await tap(group, ana, live_boards(group)[-1].labels[0])
    assert not reveal.is_deleted
    assert not telegram.calls["deleteMessage", 400]


@pytest.mark.usefixtures("no_deletions")
async def test_correct_guess_after_round_end_gets_too_late_reply(
    bot: Settings, group: Chat, ana: User, ben: User
) -> None:
    right, _ = await start_round(bot, group, ana)
    round_ = await read_round(bot, group)
    board = live_boards(group)[-1]
    guess = board.keyboard[-1][1]["callback_data"]
    await tap(group, ben, *round_.theme.emoji_of(round_.secret))
    await group.send(ana, right)
    await group.wait_for("cracked it")
    assert (
        await (await group.press(ben, board, data=guess)).answer
        == "That was the code, but a moment too late!"
    )
    await group.send(ben, right)
    await group.wait_for("Ben\u2069 · That was the code, but a moment too late!")


async def test_rules_popup_is_shown_only_to_the_user_who_requested_it(
    bot: Settings, group: Chat, ana: User, ben: User
) -> None:
    await start_round(bot, group, ana, "normal")
    rules = await tap(group, ben, "Rules")
    assert rules.startswith("Find 5 of 12 emoji")
    assert rules.endswith("❌ not in the code")
    assert len(group.sent) == 1
    group.telegram.assert_clean()


@pytest.mark.usefixtures("no_chat_limits")
@pytest.mark.parametrize("is_typed", [False, True], ids=["tapped", "typed"])
async def test_board_shows_hints_after_third_miss(
    bot: Settings, group: Chat, ana: User, ben: User, *, is_typed: bool
) -> None:
    await start_round(bot, group, ana)
    round_ = await read_round(bot, group)
    one, two, three, four = round_.theme.emoji_of(round_.secret)
    (board,) = live_boards(group)
    await tap(group, ana, one, two, four, three, "Guess")
    await tap(group, ben, four, three, two, one, "Guess")
    await tap(group, ben, three, four, two, one, "Guess")
    if is_typed:
        await group.send(ben, f"{four}{three}{one}{two}")
    else:
        toast = await tap(group, ben, four, three, one, two, "Guess")
        assert "got marks!" in toast
    await wait_until(lambda: "🟩🟩🟡🟡" in board.text, "the board has the marks")
    group.telegram.assert_clean()


async def test_my_guesses_popup_starts_with_latest_guess_and_uses_separators(
    bot: Settings, redis: Redis, group: Chat, ana: User
) -> None:
    await start_round(bot, group, ana)
    round_ = await read_round(bot, group)
    secret = round_.theme.emoji_of(round_.secret)
    absent = [label for label in live_boards(group)[-1].labels[:8] if label not in secret]
    better_guesses = list(permutations(secret))[1:13]
    for guess in (*better_guesses, absent):
        await group.send(ana, "".join(guess))
    await wait_until_idle(group.telegram, redis)
    lines = (await tap(group, ana, "Mine")).split("\n")
    assert lines[0] == f"Your last guess: {''.join(absent)} 0% ·"
    assert all(line.endswith(("% ·", ":")) for line in lines[:-1])
    assert lines[-1].endswith("%")


@pytest.mark.usefixtures("no_chat_limits")
async def test_commitment_is_shown_during_round_and_verifiable_afterwards(
    telegram: FakeTelegram, bot: Settings, group: Chat, ana: User, ben: User
) -> None:
    right, _ = await start_round(bot, group, ana)
    commitment = (await read_round(bot, group)).commitment
    board = live_boards(group)[-1]
    assert commitment not in board.text
    await group.send(ben, "/seal")
    assert "/seal" in (await group.wait_for(commitment)).text
    await group.send(ana, right)
    reveal = await group.wait_for("cracked it")
    press = await group.press(ben, reveal, data="s0KHTOWnGLuC")  # an unknown button
    assert await press.answer == "That button doesn't work any more."
    await start_round(bot, group, ana)
    await group.send(ben, "/seal")
    explained = (await group.wait_for(commitment, 2)).text
    assert explained.startswith("Round 1")
    assert (await read_round(bot, group)).nonce not in explained
    found = re.search(r"printf '(.*)' \| sha256sum", explained)
    assert found is not None
    sealed = found[1].replace("\\036", "\x1e")
    assert hashlib.sha256(sealed.encode()).hexdigest() == commitment
    telegram.assert_clean()
