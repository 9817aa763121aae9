"""Streams room updates to Mini App clients as server-sent events.

One snapshot of each room is shared by all its clients and reloaded at most four times per second.
Each client receives only the guesses it hasn't seen, and slow clients skip intermediate states.
"""

import asyncio
import json
import time
from collections.abc import AsyncGenerator, Awaitable, Callable
from dataclasses import asdict, dataclass, field
from functools import partial
from typing import Any, Final
from weakref import WeakValueDictionary

from async_lru import alru_cache

from engine import redis_keys
from engine.game.messages import NightView
from engine.game.model import ListedGuess
from engine.game.request_id import RequestId
from engine.ids import PlayerId, RoomId, RoundId
from engine.lanes.server import reset_pools
from engine.retries import is_set_within, warn_once_a_minute
from engine.service.core.context import Services
from engine.service.core.errors import describe_error, is_server_error, log_error
from engine.service.core.tasks import cancel_on_stop
from engine.service.core.work import ALL_ROOMS
from engine.service.play import miniapp_views
from engine.service.play.miniapp_views import RoomView

_MIN_INTERVAL_S: Final = 0.25
_MAX_INTERVAL_S: Final = 2.0
_RETRY_S: Final = 3.0
_NIGHT_RELOAD_S: Final = 10
"""The reload interval of a quiet room that shows a game night.

No change is published when its result expires, or when a winner who hasn't guessed in the newest
round is hidden or deleted.
"""
_KEEP_ALIVE_S: Final = 15
_STREAM_S: Final = 3600
"""The lifetime of a stream. The client then reconnects."""
_SILENCE_S: Final = 6
"""A subscription with no traffic for this long is considered dead. Pings start at half of it."""
_WAKE_BATCH_SIZE: Final = 25


@dataclass(eq=False, slots=True)
class _Reader:
    """A connected client, and the number of guesses it has received in the current round.

    ``awaited_round_id`` is the round whose result the client has yet to see.
    """

    player_id: PlayerId
    awaited_round_id: RoundId | None
    may_have_departed: bool = True
    has_update: asyncio.Event = field(default_factory=asyncio.Event)
    round_id: RoundId | None = None
    guesses: int = 0


class _WatchedRoom:
    """The latest snapshot of a room, and the clients subscribed to it."""

    def __init__(self) -> None:
        self.changed = asyncio.Event()
        self.changed.set()
        self.readers: set[_Reader] = set()
        self.view: RoomView | None = None
        self.round_id: RoundId | None = None
        self.following: asyncio.Task[None] | None = None
        self.guesses: list[ListedGuess] = []  # guesses in the current round, in load order
        self._encoded: dict[int, bytes] = {}  # cached JSON, keyed by the number of skipped guesses

    def update(self, view: RoomView) -> None:
        """Replace the snapshot, merging its guesses with those already loaded for the round.

        Call ``wake_readers`` afterwards to notify the clients.
        """
        round_id = view.round.id if view.round else None
        if round_id != self.round_id:
            self.round_id = round_id
            self.guesses = []
        if view.round is not None:
            by_seq = {guess.seq: guess for guess in (*self.guesses, *view.round.guesses)}
            if any(guess.name != by_seq[guess.seq].name for guess in self.guesses):
                for reader in self.readers:
                    reader.guesses = 0  # send all guesses again, with the names to show now
            self.guesses = list(by_seq.values())
        self.view = view
        self._encoded.clear()

    async def wake_readers(self) -> None:
        """Set every reader's ``has_update``, yielding to the event loop between batches."""
        for number, reader in enumerate(list(self.readers), start=1):
            reader.has_update.set()
            if number % _WAKE_BATCH_SIZE == 0:
                await asyncio.sleep(0)  # don't block other requests in a room with many clients

    def lacks_guesses_for(self, reader: _Reader) -> bool:
        """Return whether the round is new to ``reader`` and the snapshot omits some guesses."""
        if self.view is None or self.view.round is None or self.view.round.id == reader.round_id:
            return False
        return self.view.round.count > len(self.guesses)

    @property
    def open_round_id(self) -> RoundId | None:
        """The round in the snapshot, unless it is over."""
        is_over = self.view and self.view.round and self.view.round.state == "over"
        return None if is_over else self.round_id

    def take_view_for(self, reader: _Reader) -> RoomView:
        """Return the snapshot with all loaded guesses, and record them as sent to ``reader``."""
        reader.round_id = self.round_id
        reader.guesses = len(self.guesses)
        return self._build_view(skipped=0)

    def take_update_for(self, reader: _Reader) -> bytes:
        """Encode the snapshot with the guesses ``reader`` hasn't seen, and record them as sent."""
        if reader.round_id != self.round_id:
            reader.round_id = self.round_id
            reader.guesses = 0
        if reader.guesses not in self._encoded:
            news = self._build_view(skipped=reader.guesses)
            self._encoded[reader.guesses] = _encode(news)
        state = self._encoded[reader.guesses]
        reader.guesses = len(self.guesses)
        return state

    def _build_view(self, skipped: int) -> RoomView:
        assert self.view is not None  # noqa: S101 - readers are woken once the room was read
        return self.view.with_guesses(self.guesses[skipped:])


def _encode(view: RoomView) -> bytes:
    return json.dumps(view, separators=(",", ":"), default=_list_fields).encode()


def _list_fields(view: object) -> dict[str, Any]:
    if isinstance(view, NightView):  # it has slots
        return asdict(view)
    return vars(view)  # ``asdict`` deep-copies each guess, which is slower than loading it


class RoomFeed:
    """Subscribes to room changes and forwards them to the clients connected to this process."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._rooms: dict[RoomId, _WatchedRoom] = {}
        self._awaited = WeakValueDictionary[RequestId, asyncio.Future[list[Any] | None]]()
        self._is_closed = False
        # All clients of a room may miss the same result.
        self._read_result = alru_cache(ttl=_MIN_INTERVAL_S)(
            partial(miniapp_views.read_result_view, services)
        )

    async def run(self, stop: asyncio.Event) -> None:
        """Listen until ``stop`` is set, then close all streams so the server can shut down."""
        while not stop.is_set():
            try:
                await cancel_on_stop(self._listen(), stop)
            except Exception as error:
                if not is_server_error(error):
                    raise
                warn_once_a_minute("subscription_lost", error=describe_error(error))
                await is_set_within(stop, 1)
        self._is_closed = True
        for room in list(self._rooms.values()):
            await room.wake_readers()

    async def _listen(self) -> None:
        """Subscribe to changes and handle them until the connection fails."""
        async with self._services.redis.pubsub() as channel:
            await channel.subscribe(redis_keys.CHANGES, redis_keys.DEPARTED_PLAYERS)
            for room in self._rooms.values():
                room.changed.set()  # it may have changed before the subscription
                for reader in room.readers:
                    reader.may_have_departed = True
            received_at = time.monotonic()
            while True:
                message = await channel.get_message(timeout=0.5)
                silence_s = time.monotonic() - received_at
                if message is not None:
                    received_at = time.monotonic()
                    self._handle_message(message)
                elif silence_s > _SILENCE_S:
                    # A firewall may have silently dropped the idle pooled connections too.
                    await reset_pools(self._services.redis)
                    raise TimeoutError
                elif silence_s > _SILENCE_S / 2:
                    await channel.ping()

    def _handle_message(self, message: dict[str, Any]) -> None:
        if message["type"] != "message":
            return
        if message["channel"].decode() == redis_keys.CHANGES:
            self._handle_change(message["data"])
        else:
            self._handle_departure(PlayerId(message["data"].decode()))

    def _handle_departure(self, player_id: PlayerId) -> None:
        for room in self._rooms.values():
            for reader in room.readers:
                if reader.player_id == player_id:
                    reader.may_have_departed = True
                    room.changed.set()

    def _handle_change(self, data: bytes) -> None:
        room_ids, scored = json.loads(data)
        for request_id, row in scored.items():
            score = self._awaited.pop(request_id, None)
            if score is not None:
                score.set_result(row)
        if ALL_ROOMS in room_ids:
            room_ids = self._rooms
        for room_id in self._rooms.keys() & set(room_ids):
            self._rooms[room_id].changed.set()

    def expect_score(self, request_id: RequestId) -> asyncio.Future[list[Any] | None]:
        """Return a future that resolves to the scored guess for a request, or None if rejected.

        Duplicate requests share one future, which is discarded when none of them references it.
        """
        return self._awaited.setdefault(request_id, asyncio.Future())

    async def watch(
        self,
        room_id: RoomId,
        player_id: PlayerId,
        has_departed: Callable[[], Awaitable[bool]],
        awaited_round_id: RoundId | None,
    ) -> AsyncGenerator[bytes]:
        """Yield the room state after each change, and keep-alive comments in between.

        The stream ends if ``has_departed`` returns True. It is called at the start and whenever the
        player leaves any chat.

        A round's result is never skipped: if the next round has already begun, the result comes
        first. ``awaited_round_id`` requests the same for a round from before this stream.
        """
        room = self._rooms.setdefault(room_id, _WatchedRoom())
        if room.following is None:
            room.following = asyncio.create_task(self._follow(room_id, room))
        reader = _Reader(player_id, awaited_round_id)
        room.readers.add(reader)
        if room.view is not None:
            reader.has_update.set()
        ends_at = time.monotonic() + _STREAM_S
        try:
            while time.monotonic() < ends_at:
                has_update = await is_set_within(reader.has_update, _KEEP_ALIVE_S)
                if self._is_closed:
                    return
                if reader.may_have_departed:
                    reader.may_have_departed = False
                    if await has_departed():
                        return
                if not has_update:
                    yield b":\n\n"
                    continue
                reader.has_update.clear()
                missed = await self._read_missed_result(room_id, room, reader)
                if missed is not None:
                    yield self._to_event(_encode(missed))
                state = await self._take_state(room, reader)
                yield self._to_event(state)
        finally:
            room.readers.remove(reader)
            if not room.readers:
                room.following.cancel()
                del self._rooms[room_id]

    async def _read_missed_result(
        self, room_id: RoomId, room: _WatchedRoom, reader: _Reader
    ) -> RoomView | None:
        if reader.awaited_round_id is None or reader.awaited_round_id == room.round_id:
            return None
        return await self._read_result(room_id, reader.awaited_round_id)

    async def _take_state(self, room: _WatchedRoom, reader: _Reader) -> bytes:
        reader.awaited_round_id = room.open_round_id
        if not room.lacks_guesses_for(reader):
            return room.take_update_for(reader)
        view = room.take_view_for(reader)
        own_view = await miniapp_views.add_own_guesses(self._services, view, reader.player_id)
        return _encode(own_view)

    def _to_event(self, state: bytes) -> bytes:
        """Encode an event by prepending the current time to the cached state."""
        return b'data:{"now_ms":%d,%b\n\n' % (self._services.clock.now_ms(), state[1:])

    async def _follow(self, room_id: RoomId, room: _WatchedRoom) -> None:
        """Reload a room after each change. Slow reads lengthen the interval."""
        while True:
            if room.view and room.view.night:
                await is_set_within(room.changed, _NIGHT_RELOAD_S)
            else:
                await room.changed.wait()
            room.changed.clear()
            began_at = time.monotonic()
            try:
                view = await miniapp_views.read_room_view(self._services, room_id)
                if view.round is not None and view.round.id == room.round_id:
                    view = await miniapp_views.add_earlier_guesses(
                        self._services, view, room.guesses
                    )
            except Exception as error:  # noqa: BLE001 - the readers wait for the next attempt
                log_error(error, "room_not_read", "miniapp_unavailable")
                room.changed.set()
                await asyncio.sleep(_RETRY_S)
                continue
            read_s = time.monotonic() - began_at
            room.update(view)
            await room.wake_readers()
            await asyncio.sleep(min(max(_MIN_INTERVAL_S, 4 * read_s), _MAX_INTERVAL_S))
