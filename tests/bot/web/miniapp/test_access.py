"""Session tokens of the Mini App."""

import time
from copy import replace

from bot.web.miniapp.access import Session
from engine.ids import PlayerId, RoomId
from testbed.room import ANA


async def test_session_token_expires_after_two_hours_and_requires_matching_key() -> None:
    checked_s = int(time.time()) - 110 * 60
    session = Session(RoomId("ROM00000000001"), PlayerId("PLR00000000001"), ANA, checked_s, "ru")
    assert Session.from_token(b"key", session.to_token(b"key")) == session
    assert Session.from_token(b"key", session.to_token(b"another key")) is None
    older = replace(session, checked_s=checked_s - 11 * 60)
    assert Session.from_token(b"key", older.to_token(b"key")) is None
