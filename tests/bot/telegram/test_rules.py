"""Every rule of a chat against every path: typing, buttons and the Mini App.

To test a new rule, add a situation and its rows to ``RULES``.
"""

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass, replace
from typing import Any, Final, Literal, NamedTuple

import pytest
from redis.asyncio import Redis

from bot.settings import Settings
from bot.telegram.buttons import callback_data
from bot.telegram.buttons.callback_data import AddEmoji, RunCommand, SubmitGuess
from bot.telegram.buttons.links import miniapp_link
from bot.texts.render import Renderer
from testbed.fake_telegram import Chat, FakeTelegram, Message, User
from testbed.fake_telegram.chats import Member, Status
from testbed.http_client import open_http
from testbed.rounds import read_round
from testbed.waiting import TIMEOUT_S
from tests.bot.running import RunBot, choose_public_address, wait_until_idle
from tests.bot.telegram.guessing import open_menu
from tests.bot.telegram.links import launch_data

Action = Literal["guess", "/newgame", "/today", "/resume", "/privacy", "/deleteme"]


@dataclass
class Scene:
    """A chat with a round, and the player who is about to act. The chat's owner is an admin."""

    bot: Settings
    redis: Redis
    chat: Chat
    player: User

    async def settle(self) -> None:
        await wait_until_idle(self.chat.telegram, self.redis)

    async def command(self, text: str, reply_to: Message | None = None) -> None:
        await self.chat.send(self.chat.owner, text, reply_to=reply_to)
        await self.settle()

    async def choose(self, data: str, topic_id: int = 0) -> None:
        menu = await open_menu(self.chat, self.chat.owner, topic_id=topic_id)
        await self.chat.press(self.chat.owner, menu, data=data)
        await self.settle()

    async def set_status(self, *statuses: Status) -> None:
        for status in statuses:
            await self.chat.set_status(self.player, status)
            await self.settle()

    async def press(self, action: callback_data.Action) -> str:
        in_general = [sent.message for sent in self.chat.sent if not sent.message.topic_id]
        press = await self.chat.press(
            self.player, in_general[-1], data=callback_data.encode(action)
        )
        toast = await asyncio.wait_for(press.answer, TIMEOUT_S)
        return toast + press.url


async def by_typing(scene: Scene, action: Action) -> str:
    text: str = action
    if action == "guess":
        round_ = await read_round(scene.bot, scene.chat)
        text = "".join(round_.theme.emoji_of(round_.secret))
    await scene.chat.send(scene.player, text)
    return ""


async def by_button(scene: Scene, action: Action) -> str:
    if action != "guess":
        return await scene.press(RunCommand(None, action))
    round_ = await read_round(scene.bot, scene.chat)
    for emoji_id in round_.secret:
        await scene.press(AddEmoji(round_.id, round_.keyboard.index(emoji_id)))
    return await scene.press(SubmitGuess(round_.id))


async def by_mini_app(scene: Scene, action: Action) -> str:
    start = ""
    if scene.chat.kind != "private":
        scene.chat.members[scene.player.id].is_seen = True  # or getChatMember fails
        room_id = (await read_round(scene.bot, scene.chat)).room_id
        start = miniapp_link("", scene.bot.signing_key, room_id).partition("=")[2]
    path = "round"
    body: dict[str, object] = {"id": str(time.time_ns())}
    if action == "guess":
        round_ = await read_round(scene.bot, scene.chat)
        path = "guess"
        body |= {"round": round_.id, "guess": round_.secret}
    headers = {"authorization": f"tma {launch_data(scene.chat.telegram, scene.player)}"}
    async with open_http(base_url=scene.bot.public_url or "", headers=headers) as http:
        answer = await http.post(f"page/{path}", params={"start": start}, json=body)
    return str(answer.json().get("text", ""))


async def ignored(scene: Scene) -> None:
    await scene.command("/ignore", await scene.chat.send(scene.player, "boo"))


async def ignored_elsewhere(scene: Scene) -> None:
    await ignored(scene)
    scene.chat = scene.chat.telegram.private(scene.player)


async def muted(scene: Scene) -> None:
    await scene.set_status("restricted")


async def muted_without_update(scene: Scene) -> None:
    scene.chat.members[scene.player.id] = Member(scene.player, "restricted", is_seen=True)


async def unmuted(scene: Scene) -> None:
    await scene.set_status("restricted", "member")


async def muted_until_bot_is_demoted(scene: Scene) -> None:
    """After its demotion, the bot no longer receives the update that ends the mute."""
    await muted(scene)
    scene.chat.members[scene.player.id] = Member(scene.player)
    for status in ("administrator", "member"):
        await scene.chat.set_status(scene.chat.telegram.bot, status)
    await scene.settle()


async def paused(scene: Scene) -> None:
    await scene.command("/pause 1h")


async def other_topic(scene: Scene) -> None:
    await scene.choose("c:topic:on", await scene.chat.open_topic(scene.chat.owner, "Games"))


async def admins_start(scene: Scene) -> None:
    await scene.choose("c:starters:on")


async def promoted(scene: Scene) -> None:
    await admins_start(scene)
    await scene.set_status("administrator")


async def demoted(scene: Scene) -> None:
    await admins_start(scene)
    await scene.set_status("member")


async def kicked(scene: Scene) -> None:
    """Where the bot is not an admin, it only sees the service message."""
    await admins_start(scene)
    await scene.chat.send_service(scene.chat.owner, {"left_chat_member": scene.player.to_dict()})
    await scene.settle()


async def russian_newcomer(scene: Scene) -> None:
    scene.player = replace(scene.player, language_code="ru")
    scene.chat = scene.chat.telegram.private(scene.player)


async def app_switched_to_russian(scene: Scene) -> None:
    scene.chat = scene.chat.telegram.private(scene.player)
    await scene.command("/newgame")
    scene.player = replace(scene.player, language_code="ru")


async def chose_russian(scene: Scene) -> None:
    scene.chat = scene.chat.telegram.private(scene.player)
    await scene.choose("c:language:ru")
    await scene.command("/newgame")


async def chose_russian_and_paused(scene: Scene) -> None:
    group = scene.chat
    await chose_russian(scene)
    scene.chat = group
    await paused(scene)


class Rule(NamedTuple):
    """What an action leads to. Texts are parts of the expected answer.

    ``post`` appears in the chat on every path. Without it the action is refused: a button or the
    Mini App shows ``rejection`` and posts nothing, and typing gets ``typed``, or no answer.
    """

    situation: Callable[[Scene], Awaitable[None]]
    action: Action
    post: str = ""
    rejection: str = ""
    typed: str = ""
    paths: str = "typing button mini_app"
    was_admin: bool = False


IGNORED: Final = "taken you out"
MUTED: Final = "can't write in this chat"
PAUSED: Final = "is paused here"
TOPIC: Final = "in another topic"
ADMINS_START: Final = "only admins start"
ANONYMOUS: Final = "switch off “Remain anonymous”"
CRACKED: Final = "cracked it!"
CRACKED_IN_RUSSIAN: Final = Renderer("ru").text("secret_was", code="")
RULES: Final = [
    Rule(ignored, "guess", rejection=IGNORED),
    Rule(ignored, "/newgame", rejection=IGNORED),
    Rule(ignored, "/today", rejection=IGNORED, paths="typing button"),
    Rule(ignored, "/resume", rejection=IGNORED, paths="typing button"),
    Rule(ignored, "/privacy", paths="typing"),
    Rule(ignored, "/deleteme", paths="typing"),
    Rule(ignored_elsewhere, "/privacy", post="What I know", paths="typing"),
    Rule(ignored_elsewhere, "/deleteme", post="Shall I delete", paths="typing"),
    # Telegram itself blocks what muted members type.
    Rule(muted, "guess", rejection=MUTED, paths="button mini_app"),
    Rule(muted, "/newgame", rejection=MUTED, paths="button mini_app"),
    Rule(muted, "/today", rejection=MUTED, paths="button"),
    Rule(muted_without_update, "guess", rejection=MUTED, paths="mini_app"),
    Rule(unmuted, "guess", post=CRACKED),
    Rule(muted_until_bot_is_demoted, "guess", post=CRACKED, paths="button"),
    Rule(paused, "guess", rejection=PAUSED, typed=PAUSED),
    Rule(paused, "/newgame", rejection=PAUSED, typed=PAUSED),
    Rule(paused, "/resume", rejection=ANONYMOUS, typed="Only this chat's", paths="typing button"),
    Rule(other_topic, "guess", rejection=TOPIC),
    Rule(other_topic, "/newgame", rejection=TOPIC, typed=TOPIC),
    Rule(other_topic, "/today", rejection=TOPIC, typed=TOPIC, paths="typing button"),
    Rule(other_topic, "/privacy", post="What I know", paths="typing"),
    Rule(admins_start, "/newgame", rejection=ANONYMOUS, typed=ADMINS_START),
    Rule(promoted, "/newgame", post="Round 2"),
    Rule(demoted, "/newgame", rejection=ADMINS_START, typed=ADMINS_START, was_admin=True),
    Rule(kicked, "/newgame", rejection=ADMINS_START, paths="button", was_admin=True),
    Rule(russian_newcomer, "/newgame", post="Раунд 1", paths="typing mini_app"),
    Rule(app_switched_to_russian, "guess", post=CRACKED_IN_RUSSIAN),
    Rule(chose_russian, "guess", post=CRACKED_IN_RUSSIAN),
    Rule(chose_russian_and_paused, "guess", rejection="Здесь пауза", typed=PAUSED),
]
PATHS: Final = {"typing": by_typing, "button": by_button, "mini_app": by_mini_app}


def list_cases() -> list[Any]:
    """Build the test cases. A rejected action changes no state, so its paths share one case."""
    cases = []
    for rule in RULES:
        paths_by_case = rule.paths.split() if rule.post else [rule.paths]
        for paths in paths_by_case:
            name = "-".join([rule.situation.__name__, rule.action.lstrip("/"), *paths.split()])
            cases.append(pytest.param(rule._replace(paths=paths), id=name))
    return cases


@pytest.fixture
async def scene(
    telegram: FakeTelegram, run_bot: RunBot, redis: Redis, ana: User
) -> AsyncIterator[Scene]:
    telegram.has_mini_app = True
    ben = telegram.user("Ben", language_code="en")
    forum = telegram.supergroup("Forum", ana, ben, is_forum=True)
    async with run_bot(calls_per_second=0, **choose_public_address("polling")) as bot:
        yield Scene(bot, redis, forum, ben)


@pytest.mark.parametrize("rule", list_cases())
@pytest.mark.usefixtures("no_chat_limits")
async def test_chat_rule_is_enforced_for_every_input_method(
    scene: Scene, rule: Rule, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("bot.telegram.client.members._TIMEOUT_S", 600)  # or a mute goes unnoticed
    if rule.was_admin:
        scene.chat.members[scene.player.id] = Member(scene.player, "administrator")
    await scene.command("/newgame")
    if rule.action == "/newgame":
        await scene.command("/endgame")  # now the bot has cached the list of admins
    await rule.situation(scene)
    for path in rule.paths.split():
        await check_path(scene, rule, path)


async def check_path(scene: Scene, rule: Rule, path: str) -> None:
    seen = len(scene.chat.sent)
    answer = await PATHS[path](scene, rule.action)
    await scene.settle()

    posts = "\n".join(sent.text for sent in scene.chat.sent[seen:])
    expected_post = rule.post or (rule.typed if path == "typing" else "")
    assert expected_post in posts, path
    assert bool(posts) == bool(expected_post), posts
    if path != "typing":
        assert rule.rejection in answer, path
