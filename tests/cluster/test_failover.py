from __future__ import annotations

from pathlib import Path

from engine.lanes.server import COMMON_TAG
from tests.cluster.drill import open_drill


async def test_a_moved_slot_and_a_killed_primary_lose_nothing_and_delay_no_chat_for_long(
    tmp_path: Path,
) -> None:
    async with open_drill(tmp_path) as drill:
        for tag in ("cm.0", "cm.notify.0", COMMON_TAG):
            assert await drill.play_through(drill.cluster.move_slot, tag) < 10
        assert await drill.play_through(drill.cluster.kill_primary, COMMON_TAG) < 10
