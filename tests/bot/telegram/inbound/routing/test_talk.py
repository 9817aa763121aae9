"""A guess may include a few words. Other conversation gets no reply and is not stored."""

import pytest

from bot.telegram.inbound.routing.inbox import Inbox
from engine.game.messages import AdminAction, Reason, Rejection
from engine.service.core.context import Services
from testbed.fake_telegram import ANONYMOUS_ADMIN, Chat, User
from testbed.room import Room, score_all
from tests.bot.telegram.inbound.entry import build_updates, handle_all
from tests.support.databases import on_both

pytestmark = pytest.mark.slow_variants


@on_both
async def test_correct_guess_inside_a_sentence_wins_and_later_duplicate_is_rejected(
    services: Services, inbox: Inbox, playing: Room, group: Chat, ben: User
) -> None:
    text = f"maybe {await playing.secret()}? 🤔"
    await inbox.store(build_updates(group, ben, text))
    await score_all(services)
    assert await playing.is_over()
    await inbox.store(build_updates(group, group.owner, text))
    await handle_all(services, inbox)
    assert [rejection.reason for rejection in await playing.messages(Rejection)] == [
        Reason.TOO_LATE
    ]


@pytest.mark.parametrize("command", ["/board", "/pause", "/endgame"])
async def test_conversation_resembling_a_guess_is_not_enqueued(
    services: Services, inbox: Inbox, playing: Room, group: Chat, command: str
) -> None:
    round_ = await playing.round()
    stranger = next(
        emoji_id for emoji_id in round_.theme.emoji_ids if emoji_id not in round_.keyboard
    )
    rows = [(*round_.secret, stranger), (*round_.secret[:3], stranger), round_.keyboard[:5]]
    await playing.post(command)
    for row in rows:
        text = "for lunch: " + "".join(round_.theme.emoji_of(row)) + "😋"
        await inbox.store(build_updates(group, group.owner, text))
        await inbox.store(build_updates(group, ANONYMOUS_ADMIN, text))
    assert await services.updates.count_jobs() == 0
    assert await services.guesses.count_jobs() == 0


@pytest.mark.parametrize(
    ("text", "minutes"),
    [
        ("@codemojex_bot /pause", 0),
        ("/pause @codemojex_bot", 0),
        ("@Codemojex_Bot,\n/pause 5", 5),
        ("/pause @codemojex_bot 5", 5),
        ("/pause, @codemojex_bot!", 0),
        ("/pause 5 @codemojex_bot", 5),
        ("@codemojex_bot /pause@codemojex_bot 5", 5),
    ],
)
async def test_command_with_bot_mention_is_treated_as_addressed_to_the_bot(
    services: Services, inbox: Inbox, group: Chat, text: str, minutes: int
) -> None:
    """Without a round, a bare /pause is ignored because it may be meant for a music bot."""
    await inbox.store(build_updates(group, group.owner, text))
    await handle_all(services, inbox)
    (paused,) = await Room(services, group.id).messages(AdminAction)
    assert paused.duration_ms == minutes * 60_000


@pytest.mark.parametrize(
    "text",
    [
        "@music_bot /newgame",
        "/newgame @music_bot",
        "@codemojex_bot2 /newgame",
        "@codemojex_bot /newgame@music_bot",
        "@codemojex_bot /dance",
        "@codemojex_bot has a command /newgame",
        "@codemojex_bot",
    ],
)
async def test_other_mentions_are_not_enqueued(
    services: Services, inbox: Inbox, group: Chat, text: str
) -> None:
    await inbox.store(build_updates(group, group.owner, text))
    assert await services.updates.count_jobs() == 0
