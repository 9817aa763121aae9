"""``codemojex history`` finds the actions on a group that has no room."""

import pytest

from bot.cli import history
from bot.errors import ProgramError
from engine.game.model import ChatLocation
from engine.service.core.context import Services
from engine.service.operators.blocks import UNKNOWN_TITLE, set_block
from testbed.room import OLGA


async def test_history_of_an_unblocked_group_that_never_played(services: Services) -> None:
    unknown = ChatLocation(-9, title=UNKNOWN_TITLE)
    for is_blocked in (True, False):
        await set_block(services, OLGA, unknown, is_blocked=is_blocked)
    entries = await history._read(services, "-9")
    assert [entry.action.verb for entry in entries] == ["unblock", "block"]
    with pytest.raises(ProgramError, match="chat -8 has no room"):
        await history._read(services, "-8")
