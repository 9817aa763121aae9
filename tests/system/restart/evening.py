"""Plays steps in a chat. Their updates stay at Telegram until a ``SteppedBot`` receives them."""

from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from typing import Final, Literal, NamedTuple
from uuid import uuid4

from bot.telegram.client.api import Json
from bot.telegram.inbound.parsing.sanitizer import ALLOWED_UPDATES
from engine.game.messages import (
    AdminAction,
    BoardUpdate,
    OutgoingMessage,
    RejectedError,
    RoundOver,
)
from engine.game.model import Account, Round
from engine.game.request_id import miniapp_request_id
from engine.ids import PlayerId
from engine.service.core import directory
from engine.service.core.requests import Request
from engine.service.play.intake import GuessIntake
from engine.store import bans, rounds
from testbed.fake_telegram import AUTO_FORWARD, Chat, User
from testbed.room import Room, unsent
from tests.system.restart.model import Event
from tests.system.restart.stepped_bot import PRESS_LIFETIME_S, SteppedBot, UpdateMode

ChatKind = Literal["group", "forum", "comments", "private"]
PEOPLE: Final = ("Admin", "Starter", "Member")
"""In a group, Starter has opened the first rounds. A private chat has only Admin."""
CAPS: Final = ("room_cap", "player_cap")
"""The settings that may be tiny, like the fields of ``Capacity``."""
_FLOOD_SIZE: Final = 3


class Setup(NamedTuple):
    """A bot and its chat. The limits that ``tiny`` names replace the defaults."""

    kind: ChatKind
    tiny: dict[str, int]


type StartEvening = Callable[[Setup, UpdateMode], Awaitable[Evening]]


class Step(NamedTuple):
    """An action, or a command that is sent as it is, after ``wait_s`` seconds of silence.

    ``topic`` chooses the forum topic or the channel post.
    """

    wait_s: int
    who: str
    action: str
    topic: int


class _Sent(NamedTuple):
    event: Event
    updates: list[Json]


class Evening:
    """A new chat. Its first rounds last ten minutes, and have the same codes in every chat."""

    def __init__(self, bot: SteppedBot, kind: ChatKind) -> None:
        telegram = bot.telegram
        self.bot: Final = bot
        self._services = bot.services
        self._clock = bot.clock
        self._started_s = bot.clock.date_s
        self.people = {name: telegram.user(name) for name in PEOPLE}
        self._flooder = telegram.user("Flooder")
        admin, *members = self.people.values()
        if kind == "private":
            self.people = dict.fromkeys(PEOPLE, admin)
            self._chat: Chat = telegram.private(admin)
        else:
            self._chat = telegram.supergroup("Friends", admin, *members, is_forum=kind == "forum")
        self._other_chat = telegram.supergroup("Others", admin)
        self._rooms = [
            Room(bot.services, self._chat.id, thread_id=thread_id, has_topics=bool(thread_id))
            for thread_id in ([7, 8] if kind == "forum" else [0])
        ]
        self._posts = [None, None]
        if kind == "comments":
            self._posts = [self._chat.create_message(AUTO_FORWARD, "News") for _ in range(2)]
            for post in self._posts:
                post.extra = {"is_automatic_forward": True}
        self.room: Final = self._rooms[0]
        self._first_rounds: dict[Room, Round] = {}
        self._steps_by_message_id: dict[int, int] = {}
        self._sent: list[_Sent] = []
        telegram.updates.allow(ALLOWED_UPDATES)

    async def start(self) -> None:
        await self.bot.restart()
        for topic, room in enumerate(self._rooms):
            await self._type(self.people["Starter"], "/newgame", topic)
            self._date_pending()
            await self.bot.finish()
            self._first_rounds[room] = await room.round()

    async def has_new_round(self) -> bool:
        return any([(await room.round()).number > 1 for room in self._rooms])

    def pass_time(self, wait_s: int) -> None:
        """Move the clock. Telegram discards the presses that have waited for too long."""
        self._clock.date_s += wait_s
        oldest_s = self._clock.date_s - self._started_s - PRESS_LIFETIME_S[self.bot.mode]
        queue = self._chat.telegram.updates
        for event, updates in self._sent:
            for update in filter(queue.is_pending, updates):
                if "callback_query" in update and event.at_s <= oldest_s:
                    queue.acknowledge(update)
                    if not self.bot.has_polled(update):
                        self.bot.dropped_ids.add(update["update_id"])

    async def write_text(self, step: Step) -> str:
        """Return what a step types. Its guess is for the round that is the newest now."""
        room = self._find_room(step.topic)
        if step.action == "type code":
            return await room.secret()
        if step.action in {"type wrong", "flood", "crowd"}:
            return await room.wrong()
        return step.action

    async def send(self, number: int, step: Step, text: str) -> None:
        """Leave the updates of a step at Telegram, or send its Mini App request."""
        telegram = self._chat.telegram
        user = self.people[step.who]
        first_id = telegram.updates.next_id
        match step.action.split():
            case ["mute" | "unmute"]:
                await self._set_muted(self.people["Member"], is_muted=step.action == "mute")
            case ["tap" | "press", _]:
                await self._tap(user, step)
            case ["miniapp", _]:
                if not await self._use_miniapp(user, step):
                    return
            case ["flood" | "crowd"]:
                for _ in range(_FLOOD_SIZE):
                    sender = self._flooder if step.action == "flood" else telegram.user("Guest")
                    await self._type(sender, text, step.topic)
            case ["talk", "elsewhere"]:
                await self._other_chat.send(user, "Hello")
            case _:
                self._steps_by_message_id[await self._type(user, text, step.topic)] = number
        self._date_pending(first_id)
        updates = [each for each in self.bot.pending if each["update_id"] >= first_id]
        event = Event(self._clock.date_s - self._started_s, step.who, step.action)
        self._sent.append(_Sent(event, updates))

    async def do(self, who: str, *actions: str, topic: int = 0) -> None:
        """Send the updates of some steps without a break."""
        for action in actions:
            step = Step(0, who, action, topic)
            await self.send(0, step, await self.write_text(step))

    def list_events(self) -> list[Event]:
        """Return the steps so far, except for dropped commands and presses that Telegram lost."""
        events = []
        for event, updates in self._sent:
            is_dropped = any(each["update_id"] in self.bot.dropped_ids for each in updates)
            if not is_dropped or not event.action.startswith(("/", "tap")):
                events.append(event)
        return events

    def _find_room(self, topic: int) -> Room:
        return self._rooms[topic % len(self._rooms)]

    async def _type(self, user: User, text: str, topic: int) -> int:
        topic_id = self._find_room(topic).location.thread_id
        replied = self._posts[topic]
        if text == "/ignore":
            replied = self._chat.create_message(self.people["Member"], "Hello")
        message = await self._chat.send(user, text, topic_id=topic_id, reply_to=replied)
        return message.id

    async def _tap(self, user: User, step: Step) -> None:
        """Press buttons of the first board. While the bot is down, no other one appears."""
        room = self._find_room(step.topic)
        round_ = self._first_rounds[room]
        digits = round_.id.removeprefix("GAM")
        emoji_ids = _choose_guess(round_, step.action)
        keys = [f"t{digits}:{round_.keyboard.index(emoji_id)}" for emoji_id in emoji_ids]
        board = self._chat.create_message(self._chat.telegram.bot, "A board")
        board.topic_id = room.location.thread_id
        for data in [*keys, f"g{digits}"]:
            await self._chat.press(user, board, data=data)

    async def _use_miniapp(self, user: User, step: Step) -> bool:
        """Send a guess. Return False if the page takes none, because it shows no running game."""
        room = self._find_room(step.topic)
        round_ = await room.round()
        stored = await directory.read_room_at(self._services, room.location)
        assert stored is not None
        if stored.is_paused or round_.state_at(self._clock.now_ms()) != "open":
            return False
        request_id = miniapp_request_id(PlayerId(step.who), uuid4().hex)
        request = Request(room.location, Account(user.id, step.who), request_id)
        intake = GuessIntake(self._services)
        with suppress(RejectedError):
            await intake.submit_emoji_ids(request, round_.id, _choose_guess(round_, step.action))
        return True

    async def _set_muted(self, user: User, *, is_muted: bool) -> None:
        if self._chat.kind != "private":
            await self._chat.set_status(user, "restricted" if is_muted else "member")

    def _date_pending(self, first_id: int = 0) -> None:
        for update in self.bot.pending:
            if update["update_id"] >= first_id:
                for kind in update.keys() & {"message", "chat_member"}:
                    update[kind]["date"] = self._clock.date_s

    async def read_first_winner(self) -> str | None:
        first, *_ = self._first_rounds.values()
        async with self._services.database.reading() as sql:
            *_, round_ = await rounds.list_newest_regular(sql, first.room_id, limit=100)
        return round_.winner_id and await directory.read_player_name(
            self._services, round_.winner_id
        )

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
            banned = await bans.find(sql, stored.chat_id, self.people["Member"].id)
        described = await self._describe_rounds(played)
        post_ids = [post and post.id for post in self._posts]
        return {
            "rounds": described,
            "is_paused": stored.is_paused,
            "bans": set(banned),
            "post": post_ids.index(stored.channel_post_id) if stored.channel_post_id else None,
        }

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


def _choose_guess(round_: Round, action: str) -> tuple[str, ...]:
    _way, guess = action.split()
    return {"code": round_.secret, "wrong": round_.secret[::-1]}.get(guess, ())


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
