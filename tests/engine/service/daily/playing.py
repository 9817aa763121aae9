"""Helpers for playing the daily puzzle on chosen dates."""

from collections.abc import Callable
from datetime import date, datetime, time, timedelta

from engine.game.days import load_zone
from engine.game.model import Account
from engine.service.core.context import Services
from engine.service.core.directory import register_player, register_room
from engine.service.daily.digests import write_digest
from engine.service.daily.groups import join_group
from engine.service.daily.rounds import report_time_zone
from engine.store import digests
from testbed.room import Room, score_all


class Calendar:
    """Moves the process's clock. Dates are numbered from ``first_day``, which is in the future.

    Los Angeles switches to daylight saving time on date 7, the second Sunday of March.
    """

    def __init__(self, services: Services, pass_time: Callable[[int], None]) -> None:
        self._services = services
        self._pass_time = pass_time
        march = date(datetime.now(load_zone("UTC")).year + 2, 3, 1)
        self._first_date = march + timedelta(days=6 - march.weekday())
        self.first_day = (self._first_date - date(1970, 1, 1)).days
        self.go_to(0, "10:00")

    def find_ms(self, number: int, clock: str, time_zone: str = "UTC") -> int:
        day = self._first_date + timedelta(days=number)
        local = datetime.combine(day, time.fromisoformat(clock), load_zone(time_zone))
        return int(local.timestamp()) * 1_000

    def go_to(self, number: int, clock: str, time_zone: str = "UTC") -> None:
        self.go_to_ms(self.find_ms(number, clock, time_zone))

    def go_to_ms(self, time_ms: int) -> None:
        self._pass_time(time_ms - self._services.clock.now_ms())


def private_chat(services: Services, account: Account) -> Room:
    return Room(services, account.tg_user_id, is_private=True)


async def move_player(services: Services, account: Account, time_zone: str) -> None:
    await report_time_zone(services, await register_player(services, account), time_zone)


async def change_digest(group: Room, **changes: str | int | None) -> None:
    """Change the group's ``time_zone`` or ``digest_hour``."""
    services = group.services
    room = await register_room(services, group.location)
    async with services.database.transaction() as sql:
        await digests.change_time(sql, room.chat_id, services.clock.now_ms(), **changes)


async def play(services: Services, account: Account, wrong_guesses: int = 0) -> None:
    """Play the daily puzzle in the private chat. Six wrong guesses lose it; fewer solve it."""
    private = private_chat(services, account)
    await private.post("/today", account, message_id=services.clock.now_ms())
    guesses = [await private.wrong(number) for number in range(wrong_guesses)]
    guesses.append(await private.secret())
    for number, guess in enumerate(guesses[:6], start=1):
        await private.post(guess, account, message_id=-10 * services.clock.now_ms() - number)
    await score_all(services)


async def play_from(group: Room, account: Account, wrong_guesses: int = 0) -> None:
    """Press *Daily puzzle* in a group, and play."""
    await join_group(group.services, group.location, account)
    await play(group.services, account, wrong_guesses)


async def write_all_due_digests(services: Services) -> None:
    async with services.database.reading() as sql:
        due_ids = await digests.find_due_chats(sql, services.clock.calendar_ms(), 100)
    for chat_id in due_ids:
        await write_digest(services, chat_id)
