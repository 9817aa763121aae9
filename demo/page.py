"""The demo's web page: your two chats, the flood's controls and the data of the plot."""

import asyncio
import time
from typing import Final, Literal

from pydantic import BaseModel, Field, ValidationError
from starlette.applications import Starlette
from starlette.middleware import Middleware
from starlette.middleware.trustedhost import TrustedHostMiddleware
from starlette.requests import Request
from starlette.responses import JSONResponse, RedirectResponse, Response
from starlette.routing import Mount, Route
from starlette.staticfiles import StaticFiles

from bot.telegram.links import TODAY
from bot.web.console.access import VALID_S, Grant
from demo.chat import STATIC, draw, list_visible
from demo.flood import TICK_S, Flood
from demo.friends import TOAST_TIMEOUT_S, Friends
from engine.service.core.context import Services
from engine.service.core.tasks import repeat, spawn
from testbed.fake_telegram import Chat, FakeTelegram

_SHOWN_MESSAGES: Final = 60
_TURN_S: Final = 7
_PROBE_S: Final = 0.4
_PROBING_AFTER_PAUSE_S: Final = 15


class _Action(BaseModel):
    """``text`` is a message to send, or the callback data of a button below ``message``."""

    verb: Literal["send", "press", "start_flood", "stop_flood", "pause_scoring"]
    chat: Literal["group", "private"] = "group"
    message: int = 0
    text: str = Field("", max_length=4_096)


class Demo:
    """``app`` serves the page. ``signing_key`` signs links to the console at ``console_url``."""

    def __init__(
        self, services: Services, telegram: FakeTelegram, console_url: str, signing_key: bytes
    ) -> None:
        self._telegram = telegram
        self._console_url = console_url
        self._signing_key = signing_key
        self._you = telegram.user("Alex", language_code="en")
        group = telegram.supergroup("Friday Friends", self._you)
        self._chats = {"group": group, "private": telegram.private(self._you)}
        self._friends = Friends(services, group)
        self._flood = Flood(services, telegram)
        self.app = Starlette(
            routes=[
                Route("/state", self._show_state),
                Route("/act", self._act, methods=["POST"]),
                Route("/console", self._open_console),
                Mount("/", StaticFiles(directory=STATIC, html=True)),
            ],
            # Other sites must not reach the page by DNS rebinding.
            middleware=[Middleware(TrustedHostMiddleware, ["127.0.0.1", "localhost"])],
        )

    async def run(self) -> None:
        """Add the bot to the group, and let everybody else play until cancelled."""
        await self._chats["group"].set_status(self._telegram.bot, "member")
        await self._friends.start_round()
        await self._chats["private"].send(self._you, "/start")
        await self._flood.open_round()
        stop = asyncio.Event()  # never set: it would wait for a friend's toast
        await asyncio.gather(
            repeat(self._friends.take_turn, _TURN_S, stop),
            repeat(self._probe_if_watched, _PROBE_S, stop),
            repeat(self._flood.send_due_guesses, TICK_S, stop),
            repeat(self._flood.take_sample, TICK_S, stop),
        )

    async def _probe_if_watched(self) -> None:
        if self._flood.seconds_left or time.time() < self._flood.paused_s + _PROBING_AFTER_PAUSE_S:
            await self._friends.probe()

    async def _show_state(self, _request: Request) -> Response:
        chats = {}
        for name, chat in self._chats.items():
            shown = list_visible(chat)[-_SHOWN_MESSAGES:]
            chats[name] = [(message.id, draw(message, self._you)) for message in shown]
        state = {
            "chats": chats,
            "now_s": time.time(),
            "flood_left_s": self._flood.seconds_left,
            "samples": [sample._asdict() for sample in self._flood.samples],
            "latencies": list(self._friends.latencies),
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
        chat = self._chats[action.chat]
        match action.verb:
            case "send":
                await chat.send(self._you, action.text)
            case "press":
                return JSONResponse(await self._press(chat, action))
            case "start_flood":
                await self._flood.start()
            case "stop_flood":
                self._flood.ends_s = 0
            case "pause_scoring":
                spawn(self._flood.pause_scoring())
        return JSONResponse({})

    async def _press(self, chat: Chat, action: _Action) -> dict[str, str]:
        """Return the ``toast``, the ``alert``, or the ``chat`` that the bot's link opens."""
        if action.message not in chat.messages or not action.text:
            return {"toast": "This button works only in the real Telegram."}
        press = await chat.press(self._you, chat.messages[action.message], data=action.text)
        await asyncio.wait([press.answer], timeout=TOAST_TIMEOUT_S)
        if press.url:
            await self._chats["private"].send(self._you, f"/start {TODAY}")
            return {"chat": "private"}
        if not press.answer.done():
            return {}
        return {"alert" if press.is_alert else "toast": press.answer.result()}

    async def _open_console(self, _request: Request) -> Response:
        grant = Grant(self._you.first_name, is_reader=False, expires_s=int(time.time()) + VALID_S)
        token = grant.to_token(self._signing_key)
        return RedirectResponse(f"{self._console_url}/console/enter#{token}")
