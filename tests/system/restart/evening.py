"""Plays steps in a chat, and delivers their updates either promptly or after a downtime."""

import asyncio
from collections.abc import Iterable
from typing import Final, Literal, NamedTuple

from bot.telegram.client.api import Json
from bot.telegram.inbound.parsing.sanitizer import ALLOWED_UPDATES, sanitize_update
from engine import redis_keys
from engine.game.messages import AdminAction, BoardUpdate, OutgoingMessage, RoundOver
from engine.game.model import Round
from engine.service.admin.pause import end_due_pauses
from engine.service.core import directory
from engine.service.core.context import Services
from engine.service.play.rounds import end_due_rounds
from engine.store import bans, rounds
from engine.store.tables import outbox_messages
from testbed.fake_telegram import Chat, FakeTelegram, User
from testbed.room import Room, score_all, unsent
from tests.bot.running import InboxWithWorker
from tests.bot.telegram.inbound.entry import build_press

ChatKind = Literal["group", "forum", "private"]
PEOPLE: Final = ("Admin", "Starter", "Member")
"""In a group, Starter has opened the first rounds. A private chat has only Admin."""


class Step(NamedTuple):
    """An action, or a command that is sent as it is, after ``wait_s`` seconds of silence."""

    wait_s: int
    who: str
    action: str
    topic: int


class Clock:
    """Stands still between steps, on a whole second, because Telegram's dates are no finer."""

    def __init__(self, services: Services) -> None:
        self._clock = services.clock
        self.date_s = self._clock.calendar_ms() // 1_000

    def now_ms(self) -> int:
        return self._clock.from_calendar(self.date_s * 1_000)


class Evening:
    """A new chat. Its first rounds last ten minutes, and have the same codes in every chat."""

    def __init__(
        self,
        services: Services,
        telegram: FakeTelegram,
        inbox: InboxWithWorker,
        clock: Clock,
        kind: ChatKind,
    ) -> None:
        self._services = services
        self._inbox = inbox
        self._clock = clock
        self._people = {name: telegram.user(name) for name in PEOPLE}
        admin, *members = self._people.values()
        if kind == "private":
            self._people = dict.fromkeys(PEOPLE, admin)
            self._chat: Chat = telegram.private(admin)
        else:
            self._chat = telegram.supergroup("Friends", admin, *members, is_forum=kind == "forum")
        self._rooms = [
            Room(services, self._chat.id, thread_id=thread_id)
            for thread_id in ([7, 8] if kind == "forum" else [0])
        ]
        self._first_rounds: dict[Room, Round] = {}
        self._steps_by_message_id: dict[int, int] = {}
        self._pending: list[Json] = []
        telegram.updates.allow(ALLOWED_UPDATES)

    async def start(self) -> None:
        async with self._services.database.transaction() as sql:
            await sql.execute(outbox_messages.delete())
        for room in self._rooms:
            await self._type(self._people["Starter"], "/newgame", room)
            await self.deliver()
            self._first_rounds[room] = await room.round()

    async def has_new_round(self) -> bool:
        return any([(await room.round()).number > 1 for room in self._rooms])

    async def write_text(self, step: Step) -> str:
        """Return what a step types. Its guess is for the round that is the newest now."""
        room = self._find_room(step)
        if step.action == "type code":
            return await room.secret()
        if step.action == "type wrong":
            return await room.wrong()
        return step.action

    async def send(self, number: int, step: Step, text: str) -> None:
        """Leave the updates of a step at Telegram."""
        room = self._find_room(step)
        user = self._people[step.who]
        if step.action in {"mute", "unmute"}:
            await self._set_muted(self._people["Member"], is_muted=step.action == "mute")
        elif step.action.startswith(("tap", "press")):
            await self._tap(user, step.action, room)
            # Exception: a press has no date, so only a later message shows that it was in time.
            await self._type(self._people["Admin"], "/start@another_bot", room)
        else:
            self._steps_by_message_id[await self._type(user, text, room)] = number

    def _find_room(self, step: Step) -> Room:
        return self._rooms[step.topic % len(self._rooms)]

    async def _type(self, user: User, text: str, room: Room) -> int:
        topic_id = room.location.thread_id
        replied = None
        if text == "/ignore":
            replied = self._chat.create_message(self._people["Member"], "Hello")
        message = await self._chat.send(user, text, topic_id=topic_id, reply_to=replied)
        self._hold(message.update)
        return message.id

    async def _tap(self, user: User, action: str, room: Room) -> None:
        """Press buttons of the first board. While the bot is down, no other one appears."""
        round_ = self._first_rounds[room]
        emoji_ids = {"tap code": round_.secret, "tap wrong": round_.secret[::-1]}.get(action, ())
        digits = round_.id.removeprefix("GAM")
        keys = [f"t{digits}:{round_.keyboard.index(emoji_id)}" for emoji_id in emoji_ids]
        for data in [*keys, f"g{digits}"]:
            update = await build_press(self._chat, user, data)
            if thread_id := room.location.thread_id:
                topic = {"message_thread_id": thread_id, "is_topic_message": True}
                update["callback_query"]["message"] |= topic
            self._hold(update)

    async def _set_muted(self, user: User, *, is_muted: bool) -> None:
        if self._chat.kind != "private":
            await self._chat.set_status(user, "restricted" if is_muted else "member")
            self._hold(next(reversed(self._chat.telegram.updates._updates.values())))

    def _hold(self, update: Json) -> None:
        for kind in update.keys() & {"message", "chat_member"}:
            update[kind]["date"] = self._clock.date_s
        self._pending.append(sanitize_update(update, self._chat.telegram.bot.username))

    async def deliver(self, *, is_scorer_first: bool = False) -> None:
        """Store the pending updates as one poll, and let the workers finish."""
        await self._run_timers()  # a worker may have been running all along
        assert await self._inbox.store_poll(self._pending)
        await self._inbox.recover()
        self._pending = []
        await self._services.redis.set(redis_keys.WATERMARK, self._clock.now_ms())
        if is_scorer_first:
            await score_all(self._services)
            await self._run_timers()
        is_handled = asyncio.Event()
        scoring = asyncio.create_task(self._score_until(is_handled))
        try:
            await self._handle_updates()
        finally:
            is_handled.set()
            await scoring
        await end_due_pauses(self._services)
        await score_all(self._services)
        await end_due_rounds(self._services)

    async def _run_timers(self) -> None:
        await end_due_pauses(self._services)
        await end_due_rounds(self._services)

    async def _score_until(self, stop: asyncio.Event) -> None:
        while not stop.is_set():
            await asyncio.sleep(0.005)  # a score worker that is slower than the update worker
            await score_all(self._services)

    async def _handle_updates(self) -> None:
        (lanes,) = self._services.updates.queues
        while jobs := await lanes.claim(100, 60_000, max_groups=1):
            await self._inbox.worker._handle_group(jobs)
            await lanes.complete(jobs)

    async def read_result(self) -> dict[str, object]:
        """Return the rounds, pauses and bans, and what each command has achieved."""
        result: dict[str, object] = {}
        for number, room in enumerate(self._rooms):
            result[f"topic {number}"] = await self._describe_room(room)
        for message in await unsent(self._services):
            step_number = self._steps_by_message_id.get(message.reply_to_id or 0)
            if step_number is not None and (effect := _name_effect(message)):
                result[f"step {step_number}: {effect}"] = True
        return result

    async def _describe_room(self, room: Room) -> dict[str, object]:
        stored = await directory.read_room_at(self._services, room.location)
        assert stored is not None
        async with self._services.database.reading() as sql:
            played = await rounds.list_newest_regular(sql, stored.id, limit=100)
            banned = await bans.find(sql, stored.chat_id, self._people["Member"].id)
        described = await self._describe_rounds(played)
        return {"rounds": described, "is_paused": stored.is_paused, "bans": set(banned)}

    async def _describe_rounds(self, played: Iterable[Round]) -> list[dict[str, object]]:
        """Exception: a wrong guess may overtake a command, so the guess counts may differ."""
        described = []
        for round_ in played:
            facts: dict[str, object] = {"size": round_.size.name, "minutes": round_.minutes}
            facts["is_over"] = round_.ended_ms is not None
            facts["was_stopped"] = round_.is_ended_early
            if round_.winner_id is not None:
                facts["winner"] = await directory.read_player_name(self._services, round_.winner_id)
            if round_.number == 1:
                facts["played_ms"] = round_.time_played_ms(round_.ended_ms or self._clock.now_ms())
            described.append(facts)
        return described


def _name_effect(message: OutgoingMessage) -> str | None:
    """Return what a reply announces. A refusal, a score and silence all achieve nothing."""
    match message.content:
        case AdminAction(action="round_ending") | RoundOver(reason="ended"):
            return "stopped"
        case AdminAction(action=action):
            return action
        case RoundOver(reason=reason):
            return reason
        case BoardUpdate(is_new=True):
            return "board"
        case _:
            return None
