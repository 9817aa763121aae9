"""A group with a game night on Fridays, which plays twice and then loses interest.

``pytest -s -m slow tests/bot/telegram/test_nights.py`` prints what its members read.
"""

from datetime import UTC, datetime

import pytest

from engine.game.days import local_day_of, weekday_of
from engine.game.model import ChatLocation
from engine.game.nights import NightTime
from engine.service.core.context import Services
from engine.store import rooms
from engine.store.nights import schedules
from testbed.fake_telegram import Chat, User
from tests.bot.running import RunBot
from tests.bot.telegram.clock import Clock
from tests.bot.telegram.guessing import choose, open_menu
from tests.bot.telegram.nights import go_to, win


@pytest.mark.usefixtures("bot", "large_burst")
async def test_admin_chooses_the_day_and_then_the_hour(group: Chat, ana: User) -> None:
    menu = await open_menu(group, ana)
    assert "Game night: off" in menu.text
    await choose(menu, ana, "Game night", "Monday", "Back", "Friday", "20:00")
    assert "Game night: Friday, 20:00" in menu.text
    await choose(menu, ana, "Game night", "✓ Friday")
    assert "✓ 20:00" in menu.labels
    await choose(menu, ana, "✓ 20:00")
    (notice,) = [sent.text for sent in group.sent if "Game night is on" in sent.text]
    assert "Friday, 20:00" in notice
    assert notice.endswith("Next game night: tomorrow, 20:00")
    group.telegram.assert_clean()


@pytest.mark.usefixtures("no_chat_limits", "quick_timers")
@pytest.mark.slow
async def test_month_of_a_group(
    run_bot: RunBot,
    services: Services,
    group: Chat,
    clock: Clock,
    *,
    ana: User,
    ben: User,
) -> None:
    players = [(ana, ben), (ben, ana)]
    async with run_bot(calls_per_second=0) as bot:
        await group.send(ana, "/rules")
        await group.wait_for("The rules")
        async with services.database.transaction() as sql:
            room = await rooms.lock_at(sql, ChatLocation(group.id), services.ids.mint)
            await schedules.save(sql, room, NightTime(4, 20), due_ms=0)
        seen_count = len(group.sent)
        for hour in [20, 22, 9] * 38:
            await go_to(hour, clock, services)
            now_ms = services.clock.calendar_ms()
            if hour == 20 and weekday_of(local_day_of(now_ms, "UTC")) == 4 and players:
                winner, loser = players.pop()
                await win(bot, group, winner, loser)
                await group.send(winner, "/me")
                await group.wait_for(f"{winner.first_name}\u2069: 1 guess")
            for sent in group.sent[seen_count:]:
                time = datetime.fromtimestamp(now_ms / 1_000, UTC)
                sound = "silent" if sent.message.is_silent or sent.is_edit else "notifies"
                print(f"\n{time:%a %d %b, by %H:00} ({sound})\n{sent.text}")  # noqa: T201
            seen_count = len(group.sent)

    def list_sounds(text: str) -> list[bool]:
        posts = [sent for sent in group.sent if text in sent.text and not sent.is_edit]
        return [not sent.message.is_silent for sent in posts]

    assert list_sounds("Game night has begun") == [True] * 5
    assert not any(list_sounds("Game night · "))
    assert list_sounds("wins the evening") == [True, True]
    assert list_sounds("Next game night: Friday, ") == [True, True, False, False]
    assert list_sounds("This week: 3★, rank 1") == [True, True]
    assert list_sounds("Last week's winners") == [False, False]
    assert list_sounds("Nobody played on three game nights") == [False]
    assert "three game nights" in group.sent[-1].text
