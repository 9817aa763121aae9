from collections.abc import Callable
from importlib import import_module

from alembic.operations import Operations
from alembic.runtime.migration import MigrationContext
from sqlalchemy import Connection, select

from engine.game.days import DAY_MS
from engine.store.tables import leaderboards, player_records
from migrations.run import open_transaction
from tests.engine.service.conftest import pass_time, room, services
from tests.support.room import ANA, BEN, Room, score_all

__all__ = ["pass_time", "room", "services"]

TOTALS = (leaderboards, player_records)


def read_totals(sql: Connection) -> list[set[object]]:
    return [set(sql.execute(select(table))) for table in TOTALS]


def migrate_again(sql: Connection) -> None:
    with Operations.context(MigrationContext.configure(sql)) as op:
        for table in TOTALS:
            op.drop_table(table.name)
        op.drop_index("ix_outbox_capped")
        op.drop_column("outbox", "is_capped")
        op.create_index("ix_rounds_shared_wins", "rounds", ["room"])
        import_module("migrations.versions.20261225_totals").upgrade()
        import_module("migrations.versions.20261229_no_records").upgrade()


async def test_running_totals_equal_those_that_the_migration_computes(
    room: Room, pass_time: Callable[[int], None]
) -> None:
    await room.post("/newgame")
    await room.post("/endgame")
    for days, winner in ((0, ANA), (8, BEN), (1, ANA), (0, ANA)):
        pass_time(days * DAY_MS)
        await room.post("/newgame")
        for player in (ANA, BEN):
            await room.post(await room.wrong(), player)
        await room.post(await room.secret(), winner)
        await score_all(room.services)
    private = Room(room.services, ANA.account_ref, is_private=True)
    await private.post("/today", ANA)
    await private.post(await private.wrong(), ANA)
    await score_all(room.services)
    await private.post("/endgame", ANA)  # puts the daily aside, so it does not count yet
    async with open_transaction(room.services.database) as sql:
        totals = await sql.run_sync(read_totals)
        await sql.run_sync(migrate_again)
        assert await sql.run_sync(read_totals) == totals
