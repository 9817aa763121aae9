"""Publishes room changes to Mini App clients."""

import json
from collections.abc import Collection, Mapping

import structlog

from engine import redis_keys
from engine.game.model import ListedGuess
from engine.game.request_id import RequestId
from engine.ids import RoomId
from engine.lanes import REDIS_ERRORS
from engine.service.core.context import Services
from engine.service.core.errors import describe_error

_log = structlog.get_logger(__name__)


async def publish_changed_rooms(
    services: Services,
    room_ids: Collection[RoomId],
    scored: Mapping[RequestId, ListedGuess] | None = None,
) -> None:
    """Publish changed room IDs and scored guesses. Redis errors are only logged."""
    try:
        await services.redis.publish(redis_keys.CHANGES, json.dumps([[*room_ids], scored or {}]))
    except (*REDIS_ERRORS, OSError) as error:
        _log.warning("publish_failed", rooms=len(room_ids), error=describe_error(error))
