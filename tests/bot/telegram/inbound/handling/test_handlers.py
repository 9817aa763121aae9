"""An update that is malformed or hits a bug blocks no other update."""

from unittest.mock import AsyncMock

import pytest
from sqlalchemy.exc import NoResultFound

from testbed.fake_telegram import Chat, FakeTelegram, User

pytestmark = pytest.mark.provokes_bug


@pytest.mark.usefixtures("bot")
async def test_malformed_updates_do_not_block_others(
    telegram: FakeTelegram, group: Chat, ana: User
) -> None:
    await telegram.updates.add("message", {"chat": group.fields, "date": "yesterday"})
    await telegram.updates.add("message", {"chat": {"id": None}})
    await telegram.updates.add("callback_query", {"from": {"id": "Ana"}})
    await group.send(ana, "/newgame")
    await group.wait_for("Round 1")
    await telegram.updates.wait_until_acknowledged()


@pytest.mark.usefixtures("bot")
@pytest.mark.parametrize("error", [OSError, TimeoutError, NoResultFound])
async def test_poison_update_is_skipped_when_servers_are_healthy(
    group: Chat, ana: User, monkeypatch: pytest.MonkeyPatch, error: type[Exception]
) -> None:
    monkeypatch.setattr("bot.commands.table.open_round", AsyncMock(side_effect=error))
    await group.send(ana, "/newgame")
    await group.send(ana, "/rules")
    await group.wait_for("The rules")
