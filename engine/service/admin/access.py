"""Who may do what, and where: admin rights, bans, the game's topic and pauses.

Typed messages, buttons and the Mini App all pass these checks, and decide none of them on their
own. ``tests/bot/telegram/test_rules.py`` tries every rule on every path.
"""

from collections.abc import Awaitable, Callable, Collection
from dataclasses import replace

from engine.game.messages import Reason, Refusal
from engine.game.model import Ban, ChatLocation, Room
from engine.game.request_id import is_shown_outside_chat
from engine.service.core.context import Services
from engine.service.core.requests import Request
from engine.store.bans import find_bans
from engine.store.rooms import find_chat_settings

AskIfAdmin = Callable[[], Awaitable[bool | None]]
"""Checks whether the sender is a chat admin. Returns None if the check fails."""


async def check_admin(
    services: Services, request: Request, ask_if_admin: AskIfAdmin, refusal: Refusal | None = None
) -> Refusal | None:
    """Return None for an admin. ``refusal`` replaces the usual answer to a member.

    Admins pass in every topic, and even if they are ignored, so that they can undo both settings.
    """
    is_admin = await ask_if_admin()
    if is_admin:
        return None
    if await is_ignored(services, request):
        return Refusal(Reason.IGNORED)
    if is_admin is None:
        return Refusal(Reason.ADMIN_UNKNOWN)
    # Buttons and the Mini App name an anonymous admin's own account, which Telegram may not list.
    may_be_anonymous = is_shown_outside_chat(request.request_id)
    return replace(refusal or Refusal(Reason.NOT_ADMIN), may_be_anonymous_admin=may_be_anonymous)


def find_access_refusal(
    request: Request, only_thread: int | None, bans: Collection[Ban]
) -> Refusal | None:
    """Return a refusal if the sender is banned, or the game is restricted to another topic."""
    if Ban.IGNORED in bans:
        return Refusal(Reason.IGNORED)
    # Telegram blocks the messages of muted members. If a message arrives, the mute is over.
    if Ban.MUTED in bans and is_shown_outside_chat(request.request_id):
        return Refusal(Reason.MUTED)
    if _is_other_topic(request.location, only_thread):
        return Refusal(Reason.OTHER_TOPIC, thread=only_thread or 0)
    return None


def _is_other_topic(location: ChatLocation, only_thread: int | None) -> bool:
    return location.has_topics and only_thread not in {None, location.thread}


async def check_access(services: Services, request: Request) -> Refusal | None:
    """Like ``find_access_refusal``, but reads the chat's settings and the sender's bans."""
    if request.location.is_private:
        return None
    async with services.database.reading() as sql:
        settings = await find_chat_settings(sql, request.location.chat_ref)
        if settings is None:
            return None
        bans: Collection[Ban] = ()
        if request.account_ref is not None:
            bans = await find_bans(sql, settings.chat, request.account_ref)
    return find_access_refusal(request, settings.only_thread, bans)


async def is_ignored(services: Services, request: Request) -> bool:
    """Whether a group ignores the sender. Nothing that they send may cause a post there."""
    refusal = await check_access(services, request)
    return refusal is not None and refusal.reason is Reason.IGNORED


def find_pause_refusal(room: Room) -> Refusal | None:
    """Return a refusal if an operator or the chat paused the room, otherwise None."""
    if room.paused_by_operator:
        return Refusal(Reason.PAUSED_BY_OPERATOR)
    if room.paused_by_chat:
        return Refusal(Reason.PAUSED)
    return None
