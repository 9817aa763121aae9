"""Reads daily results cards without the players who have silently left the group.

Telegram doesn't always report that a member left, especially in a large group, so the bot asks
before it shows a result, and before a finished puzzle renews a membership.
"""

import asyncio
from collections.abc import Iterable, Mapping
from contextlib import suppress
from enum import Enum, auto
from functools import partial
from typing import Final, NamedTuple

from async_lru import alru_cache
from cachetools import TTLCache
from telegram import Bot, ChatMember
from telegram.error import BadRequest, ChatMigrated, Forbidden, RetryAfter, TelegramError

from bot.quotas import Quota, QuotaExceededError
from bot.telegram.client import members
from bot.telegram.client.retries import retry_after_ms
from engine.game.model import Room
from engine.ids import PlayerId
from engine.service.admin.bans import record_absence, record_departure
from engine.service.core import cards, directory
from engine.service.core.cards import StaleCard
from engine.service.core.context import Services
from engine.service.core.errors import SERVER_ERRORS
from engine.service.core.telemetry.metrics import ExceededLimit
from engine.service.daily import groups
from engine.service.daily.digests import CardView, hide_doubtful, read_card

_LOOKUP_RATE: Final = "30 per second burst 100"
"""The limit for a whole process. A result beyond it is checked the next time that it is shown."""
_REFUSAL_S: Final = 60
"""How long a refused lookup isn't repeated. Telegram routinely refuses a bot that isn't an admin,
so each /today would otherwise cost a call per name."""
_TIMEOUT_S: Final = 3
_RETRY_DELAYS_MS: Final = (1_000, 4_000, 15_000)
_MAX_PASSES: Final = 3
"""Hiding a player can bring another one onto the card, who needs a check too."""


class _Mention(NamedTuple):
    """A player to look up for the card of ``day``, either as its finisher or in the digest."""

    tg_chat_id: int
    day: int
    player_id: PlayerId | None
    is_in_digest: bool


class _Lookup(Enum):
    PRESENT = auto()
    ABSENT = auto()
    FAILED = auto()


class CardReader:
    """Confirms each member once per card section. If a lookup fails, their own activity decides."""

    def __init__(self, services: Services, bot: Bot) -> None:
        self._services = services
        self._bot = bot
        self._quota = Quota(_LOOKUP_RATE, services.metrics, ExceededLimit.MEMBER_LOOKUPS)
        self._refused = TTLCache[_Mention, None](maxsize=10_000, ttl=_REFUSAL_S)
        self._look_up = alru_cache(maxsize=10_000)(self._ask_and_record)

    async def read(self, room: Room, day: int, *, is_digest: bool, failures: int = 0) -> CardView:
        """Load a card, after recording the departures of players that it would name.

        This also renews the memberships of recent finishers who are still in the group.
        ``failures`` is the number of earlier attempts that ``CardEditor`` is retrying.
        """
        retry = StaleCard(room.chat_id, day, failures + 1, is_check_only=True)
        view = await read_card(self._services, room.chat_id, day, is_digest=is_digest)
        unrenewed = await groups.read_unrenewed(self._services, room.chat_id, day)
        finishers = [
            _Mention(room.tg_chat_id, each.day, each.player_id, is_in_digest=False)
            for each in unrenewed
        ]
        results: dict[_Mention, _Lookup] = {}
        for _ in range(_MAX_PASSES):
            mentions = dict.fromkeys([*_list_mentions(room, view), *finishers])
            unchecked = [each for each in mentions if each not in results]
            found = await asyncio.gather(*(self._check(each, retry) for each in unchecked))
            results.update(zip(unchecked, found, strict=True))
            if _Lookup.ABSENT not in found:
                break
            view = await read_card(self._services, room.chat_id, day, is_digest=is_digest)
        if present_ids := _select_players(finishers, results, _Lookup.PRESENT):
            with suppress(*SERVER_ERRORS):  # the card is still valid, and the next read renews them
                await groups.renew_memberships(self._services, room.chat_id, present_ids)
        if failed_ids := _select_players(results, results, _Lookup.FAILED):
            refused = [each for each in results if each in self._refused]
            refused_ids = _select_players(refused, results, _Lookup.FAILED)
            return await hide_doubtful(self._services, room.chat_id, view, failed_ids, refused_ids)
        return view

    async def _check(self, mention: _Mention, retry: StaleCard) -> _Lookup:
        """Look a player up, and schedule ``retry`` after a transient error."""
        if mention in self._refused:
            return _Lookup.FAILED
        try:
            result = await self._look_up(mention)
        except QuotaExceededError:
            return _Lookup.FAILED
        except BadRequest, ChatMigrated, Forbidden:
            self._refused[mention] = None
            return _Lookup.FAILED
        except TelegramError as error:
            await self._schedule_retry(retry, error)
            return _Lookup.FAILED
        if result is _Lookup.ABSENT:
            self._look_up.cache_invalidate(mention)  # the player may rejoin
        return result

    async def _ask_and_record(self, mention: _Mention) -> _Lookup:
        """Call ``getChatMember``, and record an absence. An error is raised, so it isn't cached."""
        tg_user_id = await directory.read_tg_user_id(self._services, mention.player_id)
        if tg_user_id is None:
            return _Lookup.FAILED
        self._quota.spend(tenant=0)
        member = await self._bot.get_chat_member(
            mention.tg_chat_id, tg_user_id, read_timeout=_TIMEOUT_S
        )
        if members.is_in_chat(member):
            return _Lookup.PRESENT
        is_barred = member.status == ChatMember.BANNED or members.is_muted(member)
        record = record_departure if is_barred else record_absence
        await record(self._services, mention.tg_chat_id, tg_user_id)
        return _Lookup.ABSENT

    async def _schedule_retry(self, retry: StaleCard, error: TelegramError) -> None:
        if retry.failed_edits > len(_RETRY_DELAYS_MS):
            return
        delay_ms = _RETRY_DELAYS_MS[retry.failed_edits - 1]
        if isinstance(error, RetryAfter):
            delay_ms = max(delay_ms, retry_after_ms(error))
        with suppress(*SERVER_ERRORS):  # the card is still valid
            await cards.mark_stale(self._services, [retry], delay_ms)


def _select_players(
    mentions: Iterable[_Mention], results: Mapping[_Mention, _Lookup], result: _Lookup
) -> set[PlayerId]:
    return {each.player_id for each in mentions if each.player_id and results[each] is result}


def _list_mentions(room: Room, view: CardView) -> set[_Mention]:
    digest_solvers = view.digest.best if view.digest else ()
    mention = partial(_Mention, room.tg_chat_id, view.today.day)
    mentions = {mention(solver.player_id, is_in_digest=False) for solver in view.today.best}
    for player in (*digest_solvers, *view.week_winners):
        mentions.add(mention(player.player_id, is_in_digest=True))
    return mentions
