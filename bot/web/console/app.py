"""Serves the console. All URLs are relative, because a proxy may add a path prefix."""

import asyncio
import json
import time
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import suppress
from functools import lru_cache, partial
from http import HTTPStatus
from pathlib import Path
from typing import Final

import structlog
from starlette.datastructures import MutableHeaders, QueryParams
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import HTMLResponse, RedirectResponse, Response
from starlette.routing import Route, Router
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from bot.bodies import MAX_BODY_BYTES, read_body
from bot.quotas import Quota, QuotaExceededError
from bot.settings import Settings
from bot.web.assets import AssetFolder
from bot.web.console import access, actions, queries
from bot.web.console.rendering import hash_style, load_templates
from bot.web.console.trends import Trends
from bot.web.console.views import Context, Views
from bot.web.credentials import read_credentials
from bot.web.streams import EventStreams
from engine.game.operations import Operator
from engine.retries import is_set_within, warn_once_a_minute
from engine.service.core import directory
from engine.service.core.context import Services
from engine.service.core.errors import SERVER_ERRORS, describe_error, is_bug
from engine.service.core.queues.limits import BadLimitError
from engine.service.core.requests import UnknownRoomError
from engine.service.core.telemetry.metrics import ExceededLimit
from engine.service.operators.actions import UnknownPlanError
from engine.service.operators.activity import ActivityCache
from engine.service.operators.revocations import is_link_revoked, revoke_link

View = Callable[[QueryParams], Awaitable[Context]]

_REQUEST_RATE: Final = "2 per second burst 60"
_REFRESH_S: Final = 1
_MAX_INTERVAL_S: Final = 5
_POLICY: Final = (
    "default-src 'none'; script-src 'self'; style-src '{style_hash}'; img-src data:; "
    "connect-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'"
)
_HEADERS: Final = {
    "cache-control": "no-store",
    "cross-origin-opener-policy": "same-origin",  # see ``require_navigation``
    "referrer-policy": "no-referrer",
    "x-content-type-options": "nosniff",
}

_log = structlog.get_logger(__name__)


class Console:
    """The ASGI app for the operator console.

    Event streams close when ``stop`` is set, so they don't delay shutdown. The caller must run
    ``trends`` in the background to collect data for the charts.
    """

    def __init__(self, services: Services, settings: Settings, stop: asyncio.Event) -> None:
        self._services = services
        self._key = settings.signing_key
        self._is_https = (settings.public_url or "").startswith("https:")
        self._stop = stop
        self._templates = load_templates()
        policy = _POLICY.format(style_hash=hash_style(self._templates))
        self._headers = {**_HEADERS, "content-security-policy": policy}
        self._requests = Quota(_REQUEST_RATE, services.metrics, ExceededLimit.CONSOLE_RATE)
        self._streams = EventStreams(services.metrics)
        self._files = AssetFolder(Path(__file__).parent / "static")
        self._render_problem_once = lru_cache(maxsize=64)(self._render_problem)
        self.trends = Trends(services)
        views = Views(services, settings.default_limits, self.trends, ActivityCache(services))
        self._views = views
        routes = [
            Route("/enter", HTMLResponse(self._render("enter.html")), methods=["GET"]),
            Route("/session", self._open_session),
            Route("/", partial(self._show, "rooms.html", views.read_rooms)),
            Route("/rooms-stream", partial(self._stream, "rooms_live.html", views.read_rooms)),
            Route("/room", partial(self._show, "room.html", views.read_room)),
            Route("/room-stream", partial(self._stream, "room_live.html", views.read_room)),
            Route("/dead", partial(self._show, "dead.html", views.read_dead)),
            Route("/history", partial(self._show, "history.html", views.read_history)),
            Route("/confirm", self._show_confirmation),
            Route("/run", self._run_confirmed_action, methods=["POST"]),
            Route("/sign-out", self._sign_out, methods=["GET", "POST"]),
            Route("/static/{name}", self._send_file),
        ]
        # Enforce the body size limit in this router. If outer middleware enforced it, ``__call__``
        # would catch the resulting exception and log it as a bug.
        self._router = Router(routes, redirect_slashes=False, max_body_size=MAX_BODY_BYTES)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        request = Request(scope)
        send = partial(_send_with_headers, send, self._headers)
        try:
            if request.method != "GET" and not scope["path"].endswith("/sign-out"):
                access.read_grant(self._key, request).require_write_access()
            await self._router(scope, receive, send)
        except Exception as error:  # noqa: BLE001 - ``_explain`` logs bugs
            problem = _explain(error)
            if problem.status_code == HTTPStatus.UNAUTHORIZED:
                self._services.metrics.count_rejection(ExceededLimit.BAD_CREDENTIALS)
            page = self._render_problem_once(problem.status_code, problem.detail, request.method)
            response = HTMLResponse(page, problem.status_code, problem.headers)
            await response(scope, receive, send)

    def _render(self, template: str, /, **context: object) -> str:
        return self._templates.get_template(template).render(context)

    def _render_problem(self, status: int, detail: str, method: str) -> str:
        return self._render("problem.html", problem=HTTPException(status, detail), method=method)

    async def _authenticate(self, request: Request) -> access.Grant:
        grant = access.read_grant(self._key, request)
        self._requests.spend(grant.issued_ms)
        await self._reject_revoked(grant)
        return grant

    async def _reject_revoked(self, grant: access.Grant) -> None:
        if await is_link_revoked(self._services, grant.issued_ms):
            raise HTTPException(401, "Your link was revoked.")

    async def _send_file(self, request: Request) -> Response:
        return self._files.respond(request, {})

    async def _open_session(self, request: Request) -> Response:
        """Exchange a sign-in token for a session cookie.

        The token is passed in a header, which cross-site requests cannot set.
        """
        token = read_credentials(request.headers).removeprefix("Bearer ")
        grant = access.Grant.from_token(self._key, token)
        self._requests.spend(grant.issued_ms)
        with suppress(*SERVER_ERRORS):  # the next page load checks again and shows the error
            await self._reject_revoked(grant)
        return access.open_session(token, is_https=self._is_https)

    async def _sign_out(self, request: Request) -> Response:
        """Show a confirmation page on GET, and sign out on POST.

        Signing out revokes the sign-in link, because the session cookie contains the same token.
        """
        grant = await self._authenticate(request)
        if request.method != "POST":
            access.require_navigation(request)
            form_token = grant.to_form_token(self._key)
            return HTMLResponse(self._render("sign_out.html", grant=grant, form_token=form_token))
        fields = QueryParams(await read_body(request))
        grant.check_form_token(self._key, fields.get("form_token", ""))
        await revoke_link(self._services, Operator(grant.name, "console"), grant.issued_ms)
        response = HTMLResponse(self._render("sign_out.html"))
        access.close_session(response)
        return response

    async def _show(self, template: str, view: View, request: Request) -> Response:
        grant = await self._authenticate(request)
        context = await view(request.query_params)
        context["result"] = queries.parse(queries.ActionResult, request.query_params)
        return HTMLResponse(self._render(template, grant=grant, **context))

    async def _stream(self, template: str, view: View, request: Request) -> ASGIApp:
        grant = await self._authenticate(request)
        await read_body(request)
        events = self._render_events(template, view, request.query_params, grant)
        return self._streams.respond(grant.issued_ms, events)

    async def _render_events(
        self, template: str, view: View, parameters: QueryParams, grant: access.Grant
    ) -> AsyncGenerator[str]:
        """Yield HTML updates as server-sent events until the link expires or is revoked."""
        interval_s: float = _REFRESH_S
        while not await is_set_within(self._stop, interval_s) and not grant.is_expired:
            started_s = time.monotonic()
            try:
                if await is_link_revoked(self._services, grant.issued_ms):
                    return
                context = await view(parameters)
            except Exception as error:  # noqa: BLE001 - ``_explain`` logs bugs
                html = self._render("problem_live.html", problem=_explain(error))
            else:
                html = self._render(template, grant=grant, **context)
            spent_s = time.monotonic() - started_s
            yield f"data:{json.dumps(html)}\n\n"
            # Refresh less often when rendering is slow, because the process may be overloaded.
            interval_s = min(max(_REFRESH_S, 10 * spent_s), _MAX_INTERVAL_S)

    async def _show_confirmation(self, request: Request) -> Response:
        grant = await self._authenticate(request)
        grant.require_write_access()
        access.require_navigation(request)
        context = await self._views.read_confirmation(request.query_params)
        context["form_token"] = grant.to_form_token(self._key)
        return HTMLResponse(self._render("confirm.html", grant=grant, **context))

    async def _run_confirmed_action(self, request: Request) -> Response:
        grant = await self._authenticate(request)
        fields = QueryParams(await read_body(request))
        grant.check_form_token(self._key, fields.get("form_token", ""))
        form = queries.parse(queries.ActionForm, fields)
        result = await actions.run_action(self._services, Operator(grant.name, "console"), form)
        outcome = QueryParams(result.model_dump(mode="json"))
        if form.action_type in actions.DEAD_LETTER_ACTIONS:
            return RedirectResponse(f"dead?{outcome}", 303)
        if len(form.room_ids) == 1 and await directory.read_rooms(self._services, form.room_ids):
            return RedirectResponse(f"room?room={form.room_ids[0]}&{outcome}", 303)
        return RedirectResponse(f"history?{outcome}", 303)


async def _send_with_headers(send: Send, headers: dict[str, str], message: Message) -> None:
    if message["type"] == "http.response.start":
        MutableHeaders(scope=message).update(headers)
    await send(message)


def _explain(error: Exception) -> HTTPException:
    """Convert an error to an HTTP status and message. Log outages and bugs."""
    if isinstance(error, HTTPException):
        return error
    if isinstance(error, QuotaExceededError):
        return HTTPException(429, str(error), {"retry-after": str(error.retry_after_s)})
    if isinstance(error, (UnknownRoomError, UnknownPlanError)):
        return HTTPException(404, str(error))
    if isinstance(error, BadLimitError):
        return HTTPException(400, str(error))
    if not is_bug(error):
        warn_once_a_minute("console_unavailable", error=describe_error(error))
        return HTTPException(503, "Redis or the database is not responding.")
    _log.error("console_failed", exc_info=error)
    return HTTPException(500, "Internal error. Please report this bug and include the log.")
