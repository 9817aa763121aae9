"""Deep links that take a group member to the daily in their private chat.

The ``start`` parameter, such as ``d20808-0KHTOWnGLuC-...``, holds the day, the digits of the chat's
branded ID, and a signature for the account that pressed the button.
"""

import hmac
import re
from typing import Final

from telegram import Bot

from bot.quotas import QuotaExceededError
from bot.signing import sign
from bot.telegram.links import TODAY, link_start
from bot.telegram.members import Members
from engine.game.days import day_of
from engine.game.messages import Reason, Refusal
from engine.ids import CHAT, ChatId
from engine.service.core.context import Outcome, Services
from engine.service.core.directory import read_chat_ref, read_room_at
from engine.service.core.requests import Request, refuse
from engine.service.daily.rounds import open_daily

_START: Final = re.compile(r"/start d(\d{1,7})-([0-9A-Za-z]{11})-([0-9a-f]{32})", re.ASCII)


class DailyLinks:
    def __init__(self, services: Services, bot: Bot) -> None:
        self._services = services
        self._bot = bot
        self._members = Members(services, bot)

    async def write(self, request: Request) -> str:
        """Build the link for a group member who pressed *Today's code*."""
        room = await read_room_at(self._services, request.location)
        word = TODAY
        if room is not None:
            day = day_of(self._services.clock.now_ms())
            digits = room.chat.removeprefix(CHAT)
            word = f"d{day}-{digits}-{self._sign(day, digits, request)}"
        return link_start(self._bot.username, word)

    async def follow(self, request: Request, text: str) -> Outcome | Refusal | None:
        """Open the daily from a deep link. Return None if ``text`` is not a daily link."""
        found = _START.fullmatch(text)
        if found is None or not request.location.is_private:
            return None
        day, digits, signature = found.groups()
        if not hmac.compare_digest(signature, self._sign(int(day), digits, request)):
            return await refuse(self._services, request, Refusal(Reason.LINK_OF_ANOTHER))
        if int(day) != day_of(self._services.clock.now_ms()):
            return await refuse(self._services, request, Refusal(Reason.OLD_LINK))
        return await self._open_for_chat(request, ChatId(CHAT + digits))

    async def _open_for_chat(self, request: Request, chat: ChatId) -> Outcome | Refusal:
        chat_ref = await read_chat_ref(self._services, chat)
        account_ref = request.account_ref
        if chat_ref is None or account_ref is None:
            return await refuse(self._services, request, Refusal(Reason.LEFT_CHAT))
        try:
            has_left = await self._members.has_left(chat, chat_ref, account_ref)
        except QuotaExceededError:
            return await open_daily(self._services, request)  # it won't count for this group
        if has_left:
            return await refuse(self._services, request, Refusal(Reason.LEFT_CHAT))
        return await open_daily(self._services, request, chat)

    def _sign(self, day: int, digits: str, request: Request) -> str:
        key = self._bot.token.encode()
        return sign(key, "daily", f"{day} {digits} {request.account_ref}")
