"""Deletes a player's data, as ``/deleteme`` does."""

import asyncio

from engine.game.messages import DeletionOffer, Rejection
from engine.game.model import Account
from engine.game.request_id import RequestId
from engine.service.core.context import Services
from engine.service.core.requests import Outcome, Request
from engine.service.privacy import accept_deletion, continue_deletions
from testbed.room import BEN, Room, or_rejection


async def press_delete(room: Room, account: Account = BEN) -> Outcome | Rejection:
    offer = DeletionOffer(account.tg_user_id, room.services.clock.now_ms() // 1_000 + 60)
    request = Request(room.location, account, RequestId(f"press:{account.tg_user_id}:99"))
    return await or_rejection(accept_deletion(room.services, request, offer))


async def finish_deletions(services: Services) -> None:
    await continue_deletions(services, asyncio.Event(), grace_ms=0)
