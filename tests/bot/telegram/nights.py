"""Sets and plays game nights in a simulated chat."""

from bot.settings import Settings
from engine.game.nights import EVERY_DAY
from engine.service.core.context import Services
from engine.store import digests, rounds
from engine.store.nights import records, schedules
from testbed.fake_telegram import Chat, User
from testbed.room import unsent
from testbed.rounds import read_round
from testbed.waiting import wait_until
from tests.bot.telegram.clock import Clock
from tests.bot.telegram.guessing import open_menu


async def set_night(group: Chat, topic_id: int = 0, *, weekday: int = EVERY_DAY) -> None:
    """Choose a game night at 20:00."""
    menu = await open_menu(group, group.owner, topic_id=topic_id)
    await group.press(group.owner, menu, data=f"c:night:{weekday}-20")
    await group.wait_for("Game night is on")


async def go_to(hour: int, clock: Clock, services: Services) -> None:
    """Move the clock, and wait until the bot has done all that is due."""

    async def is_done() -> bool:
        now_ms = services.clock.now_ms() + 1_000  # the clocks of two processes differ a little
        async with services.database.reading() as sql:
            finders = (
                schedules.find_due,
                digests.find_due_chats,
                rounds.find_due,
                records.find_due,
            )
            is_due = any([await find(sql, now_ms, 1) for find in finders])
        return not is_due and not await unsent(services)

    clock.go_to(hour)
    await wait_until(is_done, "nothing is due")


async def win(bot: Settings, group: Chat, winner: User, loser: User, topic_id: int = 0) -> None:
    count = sum("cracked it!" in sent.text for sent in group.sent)
    round_ = await read_round(bot, group, topic_id)
    emoji = round_.theme.emoji_of(round_.secret)
    await group.send(loser, "".join(reversed(emoji)), topic_id=topic_id)
    await group.send(winner, "".join(emoji), topic_id=topic_id)
    await group.wait_for("cracked it!", count + 1)
