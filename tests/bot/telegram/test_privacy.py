"""What is left of a player after /deleteme."""

import asyncio

import pytest
from sqlalchemy import select

from engine.service.workers import maintenance
from engine.store import players
from engine.store.database import Database
from engine.store.tables import metadata
from testbed.fake_telegram import FakeTelegram
from testbed.rounds import live_boards, open_database, read_round, start_round, tap, wait_for_score
from testbed.waiting import TIMEOUT_S, wait_until
from tests.bot.running import RunBot
from tests.bot.telegram.guessing import choose, open_menu
from tests.support.databases import on_postgres
from tests.support.redis_keys import dump_redis

pytestmark = on_postgres


@pytest.mark.slow
async def test_deleted_player_leaves_no_trace_in_sql_or_redis(
    telegram: FakeTelegram,
    run_bot: RunBot,
    redis_url: str,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(maintenance, "GRACE_MS", 0)
    monkeypatch.setattr(maintenance, "_SWEEP_S", 0.1)
    ana = telegram.user("Ana")
    zelda = telegram.user("Zelda")
    group = telegram.supergroup("Friday Friends", ana, zelda)
    async with run_bot() as bot:
        _, wrong = await start_round(bot, group, zelda)
        await group.send(zelda, wrong)
        await wait_for_score(group)
        await group.send(ana, wrong)
        await group.wait_for(f"{ana.first_name}\u2069")
        round_ = await read_round(bot, group)
        await tap(group, zelda, *round_.theme.emoji_of(round_.secret), "Guess")
        await group.wait_for("Zelda\u2069 cracked it!")
        await start_round(bot, group, zelda)
        emoji = live_boards(group)[-1].labels
        await tap(group, zelda, *emoji[:4], "Guess", emoji[0])
        private = telegram.private(zelda)
        await choose(await open_menu(private, zelda), zelda, "Language", "English")
        _, wrong = await start_round(bot, private, zelda)
        await private.send(zelda, wrong)
        await wait_for_score(private)
        async with open_database(bot) as database:
            async with database.reading() as sql:
                player_id = await players.find(sql, zelda.id)
            traces = ("Zelda", str(zelda.id), str(player_id))
            stored = await _dump(database, redis_url)
            assert all(text in stored for text in traces)

            await group.send(zelda, "/deleteme")
            offer = await group.wait_for("Shall I delete")
            press = await group.press(ana, offer, "Delete my data")
            assert "Only the player who asked" in await asyncio.wait_for(press.answer, TIMEOUT_S)
            press = await group.press(zelda, offer, "Delete my data")
            assert "I've deleted your name" in await asyncio.wait_for(press.answer, TIMEOUT_S)

            async def is_forgotten() -> bool:
                stored = await _dump(database, redis_url)
                return not any(text in stored for text in traces)

            await wait_until(is_forgotten, "nothing names the player", poll_ms=100)
        await group.send(ana, "/top")
        await group.wait_for("🥇 \u2068👤")


async def test_disabling_read_groups_setting_restores_privacy_mode(
    telegram: FakeTelegram, run_bot: RunBot
) -> None:
    async with run_bot():
        await wait_until(lambda: telegram.reads_all, "privacy mode is off")
    async with run_bot(read_groups=False):
        await wait_until(lambda: not telegram.reads_all, "privacy mode is on")


async def _dump(database: Database, redis_url: str) -> str:
    """Dump all SQL rows and Redis values, one per line."""
    lines = []
    async with database.reading() as sql:
        for table in metadata.sorted_tables:
            lines += [f"{table.name} {tuple(row)}" for row in await sql.execute(select(table))]
    lines += map(str, await dump_redis(redis_url))
    return "\n".join(lines)
