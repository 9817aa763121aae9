"""The demo's web page: your group, the Mini App, the flood's button and the measured waits."""

import asyncio
import secrets
import time
from functools import partial
from typing import Final, Literal

from pydantic import BaseModel, Field, ValidationError
from starlette.applications import Starlette
from starlette.datastructures import MutableHeaders
from starlette.middleware import Middleware
from starlette.middleware.trustedhost import TrustedHostMiddleware
from starlette.requests import Request
from starlette.responses import JSONResponse, RedirectResponse, Response
from starlette.routing import Mount, Route
from starlette.staticfiles import StaticFiles
from starlette.types import Message, Receive, Scope, Send

from bot.telegram import callback_data
from bot.telegram.links import link_daily
from bot.web.console.access import VALID_S, Grant
from bot.web.miniapp.access import LocalAccess
from bot.web.miniapp.app import MiniApp
from demo.chat import STATIC, draw, list_visible
from demo.flood import BackgroundChat, Flood
from demo.friends import Friends, read_game, read_toast
from demo.stopwatch import CHECK_S, Stopwatch
from engine.game.model import Account, ChatLocation
from engine.service.core import directory
from engine.service.core.context import Services
from engine.service.core.tasks import repeat
from engine.service.play.intake import GuessIntake
from testbed.fake_telegram import FakeTelegram

_SHOWN_MESSAGES: Final = 60
_SAMPLE_S: Final = 0.5
_TAPPING_S: Final = 15
"""For this long after a press, you are probably still tapping a guess."""
_START_TIMEOUT_MS: Final = 120_000
"""In Docker Compose, the bot starts at the same time as the demo."""


class _Action(BaseModel):
    """``text`` is a message to send, or the callback data or URL of a button below ``message``."""

    verb: Literal["send", "press", "flood"]
    message: int = 0
    text: str = Field("", max_length=4_096)


class Demo:
    """You, your friends and two other groups. ``signing_key`` signs links to the console."""

    def __init__(
        self, services: Services, telegram: FakeTelegram, console_url: str, signing_key: bytes
    ) -> None:
        self._services = services
        self._telegram = telegram
        self._console_url = console_url
        self._signing_key = signing_key
        self._you = telegram.user("Alex", language_code="en")
        self._chat = telegram.supergroup("Friday Friends", self._you)
        telegram.private(self._you)  # the bot posts the result of your daily there
        self._pressed_at = 0.0
        self._stopwatch = Stopwatch(services)
        self._friends = Friends(services, self._chat, self._stopwatch)
        self._book_club = BackgroundChat(services, telegram, "Book Club", player_count=4)
        self._flooders = BackgroundChat(services, telegram, "Flooders", player_count=200)
        self._flood = Flood(services, self._flooders, self._stopwatch)

    async def open_chats(self) -> None:
        """Add the bot to your group, and start rounds in the other two."""
        await self._chat.set_status(self._telegram.bot, "member")
        await self._chat.wait_for("Welcome", timeout_ms=_START_TIMEOUT_MS)
        for other in (self._book_club, self._flooders):
            await other.open_round()
            await other.chat.wait_for("Round 1")

    async def build_miniapp(self) -> MiniApp:
        """Return the real Mini App, which lets you into your group's room without a login."""
        services = self._services
        account = Account(self._you.id, self._you.first_name)
        location = ChatLocation(self._chat.id, title=self._chat.title)
        room = await directory.register_room(services, location)
        access = LocalAccess(services, room.id, account)
        return MiniApp(services, GuessIntake(services), access, key=secrets.token_bytes(32))

    def build_app(self, miniapp: MiniApp) -> Starlette:
        return Starlette(
            routes=[
                Route("/state", self._show_state),
                Route("/act", self._act, methods=["POST"]),
                Route("/console", self._open_console),
                Mount("/app", partial(self._serve_miniapp, miniapp)),
                Mount("/", StaticFiles(directory=STATIC, html=True)),
            ],
            # Other sites must not reach the page by DNS rebinding.
            middleware=[Middleware(TrustedHostMiddleware, ["127.0.0.1", "localhost"])],
        )

    async def run(self) -> None:
        """Let everybody else play until cancelled."""
        # The demo is cancelled instead of stopped: a step may wait for a toast, or for a flood.
        stop = asyncio.Event()
        await asyncio.gather(
            repeat(self._sample_quiet_room, _SAMPLE_S, stop),
            repeat(self._sample_flooding_room, _SAMPLE_S, stop),
            repeat(self._flood.run_once, 0, stop),
            repeat(self._stopwatch.look_for_scores, CHECK_S, stop),
        )

    async def _is_playing(self) -> bool:
        room, round_ = await read_game(self._services, self._chat)
        return room is not None and round_ is not None and not room.is_paused

    async def _sample_quiet_room(self) -> None:
        """Time a guess in your room, or in the Book Club while yours has no running round."""
        if await self._is_playing():
            is_flooding = self._flood.seconds_left > 0
            are_you_tapping = time.monotonic() < self._pressed_at + _TAPPING_S
            may_type = not is_flooding and not are_you_tapping
            await self._friends.take_turn(is_hurried=is_flooding, may_type=may_type)
        else:
            await self._book_club.type_guesses(1, self._stopwatch, "quiet")

    async def _sample_flooding_room(self) -> None:
        if not self._flood.seconds_left:
            await self._flooders.type_guesses(1, self._stopwatch, "flood")

    async def _serve_miniapp(
        self, miniapp: MiniApp, scope: Scope, receive: Receive, send: Send
    ) -> None:
        """Allow our page to frame the Mini App, and time your guesses there."""
        received_at = time.monotonic()

        async def send_framed(message: Message) -> None:
            if message["type"] == "http.response.start":
                headers = MutableHeaders(scope=message)
                if policy := headers.get("content-security-policy"):
                    allowed = policy.replace("frame-ancestors", "frame-ancestors 'self'")
                    headers["content-security-policy"] = allowed
                if scope["path"].endswith("/page/guess") and message["status"] == 200:
                    self._stopwatch.record("you", received_at)
            await send(message)

        await miniapp.app(scope, receive, send_framed)

    async def _show_state(self, _request: Request) -> Response:
        shown = list_visible(self._chat)[-_SHOWN_MESSAGES:]
        flood = self._flood
        queue = await flood.read_queue()
        state = {
            "messages": [(message.id, draw(message, self._you)) for message in shown],
            "is_playing": await self._is_playing(),
            "now": time.monotonic(),
            "waits": [wait._asdict() for wait in self._stopwatch.waits],
            "flood": {
                "left_s": flood.seconds_left,
                "low_from": flood.low_from,
                "low_until": flood.low_until,
                "waiting": queue.waiting,
                "oldest_s": queue.oldest_ms / 1_000,
                "ceiling": queue.ceiling,
                "is_paused": queue.is_paused,
            },
        }
        return JSONResponse(state)

    async def _act(self, request: Request) -> Response:
        # Other sites can't send this content type without a preflight, which we don't answer.
        if request.headers.get("content-type") != "application/json":
            return Response("Send JSON.", 415)
        try:
            action = _Action.model_validate_json(await request.body())
        except ValidationError as error:
            return Response(str(error), 400)
        match action.verb:
            case "send":
                message = await self._chat.send(self._you, action.text)
                if not action.text.isascii():  # it may be a guess
                    self._stopwatch.time_message("you", message)
            case "press":
                return JSONResponse(await self._press(action))
            case "flood":
                self._flood.start()
        return JSONResponse({})

    async def _press(self, action: _Action) -> dict[str, str]:
        """Return the ``toast``, the ``alert``, or the ``tab`` that a link to the daily opens."""
        if action.text == link_daily(f"https://t.me/{self._telegram.bot.username}"):
            return {"tab": "daily"}
        message = self._chat.messages.get(action.message)
        if message is None or not action.text or action.text.startswith("https:"):
            return {"toast": "This button works only in the real Telegram."}
        self._pressed_at = time.monotonic()
        press = await self._chat.press(self._you, message, data=action.text)
        if isinstance(callback_data.decode(action.text), callback_data.SubmitGuess):
            self._stopwatch.time_press("you", press)
        answer = await read_toast(press)
        if press.url:
            return {"tab": "daily"}
        return {"alert" if press.is_alert else "toast": answer}

    async def _open_console(self, _request: Request) -> Response:
        grant = Grant(self._you.first_name, is_reader=False, expires_s=int(time.time()) + VALID_S)
        token = grant.to_token(self._signing_key)
        return RedirectResponse(f"{self._console_url}/console/enter#{token}")
