"""The actions of the game, played through Telegram and HTTP."""

import asyncio
import json
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any, Final
from uuid import uuid4

import httpx

from testbed.fake_telegram import Chat, Message, User
from testbed.rounds import list_keys, live_boards
from tests.bot.telegram.links import launch_data
from tests.system.faults.stage import Stage

Action = Callable[[Stage], Awaitable[None]]


@dataclass(frozen=True, slots=True)
class _Round:
    """The secret code, as the Mini App sends it and as the chat shows it."""

    id: str
    emoji_ids: list[str]
    emoji: list[str]

    @property
    def right(self) -> str:
        return "".join(self.emoji)

    @property
    def wrong(self) -> str:
        return "".join(reversed(self.emoji))


def _open_group(stage: Stage) -> tuple[Chat, User, User]:
    ana = stage.telegram.user("Ana")
    ben = stage.telegram.user("Ben")
    return stage.telegram.supergroup("Friends", ana, ben), ana, ben


async def _read_round(stage: Stage, chat: Chat) -> _Round:
    """Read the newest round, whose board is the newest in ``chat``."""
    tables = await stage.read_tables("rounds")
    row = max(tables["rounds"], key=lambda row: row["id"])
    labels = dict(zip(row["keyboard"].split(), list_keys(live_boards(chat)[-1]), strict=True))
    emoji_ids = row["secret"].split()
    return _Round(row["id"], emoji_ids, [labels[emoji_id] for emoji_id in emoji_ids])


async def _prepare_round(stage: Stage, chat: Chat, topic_id: int = 0) -> _Round:
    await stage.prepare(chat.send(chat.owner, "/newgame 120", topic_id=topic_id))
    return await _read_round(stage, chat)


async def _press(chat: Chat, user: User, *labels: str) -> None:
    """Press buttons of the newest message that has the first. A part of a label is enough."""

    def find_labels(message: Message, part: str) -> list[str]:
        return [label for label in message.labels if part in label]

    shown = [message for message in chat.messages.values() if not message.is_deleted]
    message = [message for message in shown if find_labels(message, labels[0])][-1]
    for part in labels:
        await chat.press(user, message, find_labels(message, part)[0])


async def rest(stage: Stage) -> None:
    """Stay idle, to find the background call sites that the other actions exclude."""
    await stage.wait(100)


async def typed_round(stage: Stage) -> None:
    group, ana, ben = _open_group(stage)
    await stage.step(group.send(ana, "/newgame"))
    round_ = await _read_round(stage, group)
    await stage.step(group.send(ben, round_.wrong))
    await stage.step(group.send(ana, round_.right))


async def tapped_round(stage: Stage) -> None:
    group, ana, ben = _open_group(stage)
    round_ = await _prepare_round(stage, group)
    await stage.step(_press(group, ben, *reversed(round_.emoji), "Guess"))
    await stage.step(_press(group, ana, *round_.emoji, "Guess"))
    await stage.step(_press(group, ben, "Next round"))


async def mini_app_round(stage: Stage) -> None:
    group, _, ben = _open_group(stage)
    round_ = await _prepare_round(stage, group)
    start = live_boards(group)[-1].keyboard[-1][-1]["url"].partition("?startapp=")[2]
    # An earlier guess admits Ben even if his membership check fails.
    await stage.prepare(group.send(ben, round_.emoji[0] * len(round_.emoji)))
    await stage.step(_launch_mini_app(stage, ben, start))
    await stage.step(_post(stage, "guess", round=round_.id, guess=round_.emoji_ids[::-1]))
    await stage.step(_post(stage, "guess", round=round_.id, guess=round_.emoji_ids))
    await stage.step(_post(stage, "round", size=None))


async def _launch_mini_app(stage: Stage, user: User, start: str) -> None:
    headers = {"authorization": f"tma {launch_data(stage.telegram, user)}"}
    path = f"page/stream?start={start}"
    while True:
        async with stage.http.stream("POST", path, headers=headers) as stream:
            if not stream.is_server_error:
                session = json.loads((await anext(stream.aiter_lines())).removeprefix("data:"))
                stage.http.headers["authorization"] = f"Bearer {session['token']}"
                return
        await asyncio.sleep(1)


async def _post(stage: Stage, path: str, **body: Any) -> None:
    """Repeat a request until it is answered, as the Mini App's script does."""
    body["id"] = str(uuid4())
    while True:
        response = await stage.http.post(f"page/{path}", json=body)
        if not response.is_server_error and response.status_code != httpx.codes.ACCEPTED:
            stage.answers.append((response.status_code, response.json()))
            return
        await asyncio.sleep(1)


async def ended_round(stage: Stage) -> None:
    group, ana, _ = _open_group(stage)
    await _prepare_round(stage, group)
    await stage.step(group.send(ana, "/endgame"))
    await stage.wait(5)
    await stage.step(group.send(ana, "/pause"))


async def expired_round(stage: Stage) -> None:
    group, ana, _ = _open_group(stage)
    await stage.prepare(group.send(ana, "/newgame 5"))
    await stage.wait(310)


async def daily(stage: Stage) -> None:
    """Play the daily puzzle. A fault may omit Ben from the results card until Ana solves it too."""
    group, ana, ben = _open_group(stage)
    private = stage.telegram.private(ben)
    private_of_ana = stage.telegram.private(ana)
    await stage.prepare(group.send(ben, "/today"))
    await stage.prepare(_press(group, ana, "Daily puzzle"))
    await stage.prepare(private_of_ana.send(ana, "/start today"))
    await stage.step(_press(group, ben, "Daily puzzle"))
    await stage.step(private.send(ben, "/start today"))
    round_ = await _read_round(stage, private)
    await stage.step(private.send(ben, round_.right))
    await stage.servers.clock.skip(60)  # longer than the gap between two edits
    await stage.prepare(private_of_ana.send(ana, round_.right))


async def settings(stage: Stage) -> None:
    group, ana, _ = _open_group(stage)
    await stage.step(group.set_status(stage.telegram.bot, "member"))
    await stage.step(group.send(ana, "/settings"))
    await stage.step(_press(group, ana, "Daily results"))
    await stage.step(_press(group, ana, "Don't post"))


async def language(stage: Stage) -> None:
    ben = stage.telegram.user("Ben")
    private = stage.telegram.private(ben)
    await stage.prepare(private.send(ben, "/settings"))
    await stage.prepare(_press(private, ben, "Language"))
    await stage.step(_press(private, ben, "Español"))


async def game_night(stage: Stage) -> None:
    """A call, a win, a break, the next round, and the end of the night."""
    group, ana, ben = _open_group(stage)
    await stage.step(group.send(ana, "/gamenight"))
    round_ = await _read_round(stage, group)
    await stage.step(group.send(ben, round_.right))
    await stage.wait(25)
    await stage.wait(10)
    await stage.step(group.send(ana, "/endgame"))
    await stage.step(group.send(ana, "/endgame"))


async def timed_pause(stage: Stage) -> None:
    group, ana, _ = _open_group(stage)
    await _prepare_round(stage, group)
    await stage.step(group.send(ana, "/pause 5"))
    await stage.wait(300)


async def pause(stage: Stage) -> None:
    group, ana, ben = _open_group(stage)
    round_ = await _prepare_round(stage, group)
    await stage.step(group.send(ana, "/pause"))
    await stage.step(group.send(ben, round_.wrong))
    await stage.step(group.send(ana, "/resume"))


async def paused_end(stage: Stage) -> None:
    group, ana, _ = _open_group(stage)
    await _prepare_round(stage, group)
    await stage.prepare(group.send(ana, "/pause"))
    await stage.step(group.send(ana, "/endgame"))


async def forum_pause(stage: Stage) -> None:
    """An admin pauses and resumes all topics from one without a round."""
    ana = stage.telegram.user("Ana")
    forum = stage.telegram.supergroup("Forum", ana, is_forum=True)
    topic_id = await stage.prepare(forum.open_topic(ana, "Games"))
    round_ = await _prepare_round(stage, forum, topic_id)
    await stage.prepare(forum.send(ana, "/settings"))
    await stage.prepare(_press(forum, ana, "Pause all"))
    await stage.step(_press(forum, ana, "Until an admin resumes"))
    await stage.step(forum.send(ana, "/resume"))
    await stage.step(forum.send(ana, round_.wrong, topic_id=topic_id))


async def migration(stage: Stage) -> None:
    ana = stage.telegram.user("Ana")
    group = stage.telegram.group("Friends", ana)
    round_ = await _prepare_round(stage, group)
    # One at a time, because the updates of two chats may be handled in any order.
    supergroup = await stage.step(group.migrate(notices=()))
    await stage.step(group.send_service(ana, {"migrate_to_chat_id": supergroup.id}))
    await stage.step(supergroup.send_service(ana, {"migrate_from_chat_id": group.id}))
    await stage.step(supergroup.send(ana, round_.wrong))
    await stage.step(supergroup.send_service(ana, {"new_chat_title": "Best friends"}))


async def read_only_chat(stage: Stage) -> None:
    """Telegram sends no update when a group is writable again. The next guess reopens it."""
    group, ana, ben = _open_group(stage)
    round_ = await _prepare_round(stage, group)
    group.lets_members_write = False
    await stage.step(group.send(ana, "/rules"))
    group.lets_members_write = True
    await stage.step(group.send(ben, round_.wrong))


async def deletion(stage: Stage) -> None:
    group, _, ben = _open_group(stage)
    private = stage.telegram.private(ben)
    for chat in (private, group):
        round_ = await _prepare_round(stage, chat)
        await stage.prepare(_press(chat, ben, *reversed(round_.emoji), "Guess"))
    await stage.step(group.send(ben, "/deleteme"))
    await stage.step(_press(group, ben, "Delete my data"))
    stage.answers.append(stage.servers.redis.keys(f"*:{ben.id}*"))


ACTIONS: Final[dict[str, Action]] = {
    "rest": rest,
    "typed": typed_round,
    "polled": typed_round,
    "buttons": tapped_round,
    "mini-app": mini_app_round,
    "endgame": ended_round,
    "deadline": expired_round,
    "game-night": game_night,
    "daily": daily,
    "settings": settings,
    "language": language,
    "pause": pause,
    "timed-pause": timed_pause,
    "paused-end": paused_end,
    "forum-pause": forum_pause,
    "migration": migration,
    "read-only": read_only_chat,
    "deleteme": deletion,
}
POLLING_ACTIONS: Final = {"polled"}
"""The other actions arrive by webhook."""
