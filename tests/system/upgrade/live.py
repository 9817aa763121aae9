"""Upgrades a running installation of another checkout, during a flood and a game night.

Run ``CODEMOJEX_BASELINE=CHECKOUT python -m tests.system.upgrade.live``. It stops the old processes,
migrates and starts the new ones, and fails unless each guess is stored exactly once. A night that
was on, and one that became due in the downtime, must each go on after a win.
"""

import asyncio
import sys
from collections import Counter
from itertools import cycle

import sqlalchemy as sa

from benchmarks.crowd import offer
from benchmarks.nights import read_local_time
from benchmarks.players import PRESSES_PER_GUESS, Group
from benchmarks.processes import PROCESSES, open_installation
from engine.game.nights import EVERY_DAY
from engine.store.database import Database
from testbed.fake_telegram import FakeTelegram
from testbed.installation import Installation, find_baseline_python
from testbed.rounds import find_round_id, live_boards
from testbed.waiting import wait_until

SECONDS = 20
GUESSES_PER_S = 100
PRESSES_PER_S = 90
COUNT = sa.text(
    "SELECT chats.tg_chat_id, count(*) FROM guesses JOIN rounds ON rounds.id = guesses.round_id "
    "JOIN rooms ON rooms.id = rounds.room_id JOIN chats ON chats.id = rooms.chat_id "
    "WHERE guesses.is_counted GROUP BY 1"
)

SET_ZONE = sa.text("UPDATE chats SET time_zone = :zone WHERE tg_chat_id = :chat")
ADD_NIGHT = sa.text(
    "INSERT INTO game_nights (chat_id, thread_id, weekday, hour, due_ms, idle_count) "
    "SELECT id, 0, :weekday, :hour, 0, 0 FROM chats WHERE tg_chat_id = :chat"
)


class Night(Group):
    """A group with a game night. The statements fit the old schema too."""

    async def prepare(self) -> None:
        await self.send_command("/settings", "")
        await wait_until(lambda: self.chat.sent, "the bot knows the group")

    async def make_due(self, database: Database) -> None:
        local = read_local_time()
        values = {"chat": self.chat.id, "zone": str(local.tzinfo), "hour": local.hour}
        async with database.transaction() as sql:
            await sql.execute(SET_ZONE, values)
            await sql.execute(ADD_NIGHT, values | {"weekday": EVERY_DAY})

    def list_round_ids(self) -> set[str]:
        return set(filter(None, map(find_round_id, live_boards(self.chat))))

    async def win_and_go_on(self) -> None:
        first_ids = await wait_until(self.list_round_ids, "the night is on", 60_000)
        await self.read_round()
        await self.type_guess(is_right=True)
        await wait_until(lambda: self.list_round_ids() - first_ids, "the break is over", 60_000)
        assert sum("cracked it" in sent.text for sent in self.chat.sent) == 1


async def start(installation: Installation, telegram: FakeTelegram, names: tuple[str, ...]) -> None:
    await asyncio.to_thread(installation.configure, telegram.url, telegram.token)
    for name in names:
        await installation.start(name)


async def upgrade(
    installation: Installation, late: Night, names: tuple[str, ...], *, is_killed: bool
) -> None:
    await asyncio.sleep(SECONDS / 4)
    if is_killed:
        for name in names:
            installation.kill(name)
    await asyncio.to_thread(installation.stop)
    database = Database(installation.database_url)
    await late.make_due(database)
    await database.close()
    installation.python = sys.executable
    await start(installation, late.chat.telegram, names)


async def play(installation: Installation, names: tuple[str, ...], *, is_killed: bool) -> str:
    async with FakeTelegram(is_unlimited=True) as telegram:
        await start(installation, telegram, names)
        groups = [Group(telegram, None) for _ in range(31)]
        for group in groups:
            await group.open_round()
        database = Database(installation.database_url)
        running, late = nights = [Night(telegram, database) for _ in range(2)]
        for night in nights:
            await night.prepare()
        await running.make_due(database)
        await wait_until(running.list_round_ids, "the old version starts the night", 60_000)
        flooded, *tapping = groups
        flooders = cycle([telegram.user("Flooder") for _ in range(100)])
        turns = cycle(tapping)
        await asyncio.gather(
            offer(lambda: flooded.type_guess(next(flooders)), GUESSES_PER_S, SECONDS),
            offer(lambda: next(turns).press_button(), PRESSES_PER_S, SECONDS),
            upgrade(installation, late, names, is_killed=is_killed),
        )
        tapped = {each.chat.id: len(each.presses) // PRESSES_PER_GUESS for each in tapping}
        expected = Counter({flooded.chat.id: len(flooded.guesses), **tapped})
        await asyncio.gather(*(night.win_and_go_on() for night in nights))
        expected.update(night.chat.id for night in nights)

        async def count_stored() -> Counter[int]:
            async with database.reading() as sql:
                return Counter(dict((await sql.execute(COUNT)).all()))

        async def has_all() -> bool:
            return await count_stored() >= expected

        await wait_until(has_all, "all guesses are stored", 60_000, poll_ms=500)
        await asyncio.to_thread(installation.stop)
        assert await count_stored() == expected
        await database.close()
    return f"{len(flooded.guesses):,} typed and {sum(tapped.values())} tapped guesses stored once"


def main() -> None:
    old_python = find_baseline_python() or sys.exit("set CODEMOJEX_BASELINE to the old checkout")
    for database, names in PROCESSES.items():
        for is_killed in (False, True):
            with open_installation(database) as installation:
                installation.python = old_python
                result = asyncio.run(play(installation, names, is_killed=is_killed))
            sys.stdout.write(f"{database}, {'killed' if is_killed else 'stopped'}: {result}\n")


if __name__ == "__main__":
    main()
