"""Reads daily results cards without the players who have silently left the group.

Telegram doesn't always report that a member left, especially in a large group, so the bot asks
before it shows a result.
"""

import asyncio
from contextlib import suppress
from functools import partial
from typing import Final, NamedTuple

from async_lru import alru_cache
from telegram import Bot
from telegram.error import TelegramError

from bot.quotas import Quota, QuotaExceededError
from bot.telegram.client import members
from engine.game.model import Room
from engine.ids import PlayerId
from engine.service.admin.bans import record_departure
from engine.service.core import directory
from engine.service.core.context import Services
from engine.service.core.metrics import ExceededLimit
from engine.service.daily.digests import CardView, read_card

_LOOKUP_RATE: Final = "30 per second burst 100"
"""The limit for a whole process. A result beyond it is checked the next time that it is shown."""
_TIMEOUT_S: Final = 3
_MAX_PASSES: Final = 3
"""Hiding a player can bring another one onto the card, who needs a check too."""


class _Mention(NamedTuple):
    """A player's name on the card for ``day``, either as today's solver or in the digest."""

    tg_chat_id: int
    day: int
    player_id: PlayerId | None
    is_in_digest: bool


class CardReader:
    """Looks up each player once per card section. If a lookup fails, the player is shown."""

    def __init__(self, services: Services, bot: Bot) -> None:
        self._services = services
        self._bot = bot
        self._quota = Quota(_LOOKUP_RATE, services.metrics, ExceededLimit.MEMBER_LOOKUPS)
        self._has_left = alru_cache(maxsize=10_000)(self._ask_if_left)

    async def read(self, room: Room, day: int, *, is_digest: bool) -> CardView:
        """Load a card, after recording the departures of players that it would name."""
        view = await read_card(self._services, room.chat_id, day, is_digest=is_digest)
        for _ in range(_MAX_PASSES):
            checks = [self._hide_if_left(mention) for mention in _list_mentions(room, view)]
            if not any(await asyncio.gather(*checks)):
                break
            view = await read_card(self._services, room.chat_id, day, is_digest=is_digest)
        return view

    async def _hide_if_left(self, mention: _Mention) -> bool:
        with suppress(QuotaExceededError):
            if await self._has_left(mention):
                self._has_left.cache_invalidate(mention)  # the player may rejoin
                return True
        return False

    async def _ask_if_left(self, mention: _Mention) -> bool:
        """Call ``getChatMember``, and record the departure if it reports one."""
        self._quota.spend(tenant=0)
        tg_user_id = await directory.read_tg_user_id(self._services, mention.player_id)
        if tg_user_id is None:
            return False
        try:
            member = await self._bot.get_chat_member(
                mention.tg_chat_id, tg_user_id, read_timeout=_TIMEOUT_S
            )
        except TelegramError:
            return False
        if members.is_in_chat(member):
            return False
        await record_departure(self._services, mention.tg_chat_id, tg_user_id)
        return True


def _list_mentions(room: Room, view: CardView) -> set[_Mention]:
    digest_solvers = view.digest.best if view.digest else ()
    mention = partial(_Mention, room.tg_chat_id, view.today.day)
    mentions = set()
    for solver in view.today.best:
        mentions.add(mention(solver.player_id, is_in_digest=False))
    for player in (*digest_solvers, *view.week_winners):
        mentions.add(mention(player.player_id, is_in_digest=True))
    return mentions
