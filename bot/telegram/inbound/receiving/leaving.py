"""Makes the bot leave the supergroups that an operator has blocked.

The bot stays in a blocked basic group, and only drops its updates. Otherwise the group could escape
the block by becoming a supergroup, because Telegram tells only members about the new chat ID.
"""

import asyncio
from contextlib import suppress
from functools import partial
from typing import Final

from telegram import Bot
from telegram.error import BadRequest, ChatMigrated, Forbidden

from bot.telegram.client.api import is_supergroup
from bot.telegram.client.retries import attempt_call, retry_telegram
from bot.telegram.inbound.routing.blocklist import Blocklist
from engine.service.core import chats, tasks
from engine.service.core.context import Services
from engine.service.core.queues import updates
from engine.service.operators import blocks

_INTERVAL_S: Final = 1


class GroupLeaver:
    """Leaves blocked groups one at a time, so their members can't cause a burst of API calls."""

    def __init__(self, services: Services, bot: Bot, blocklist: Blocklist) -> None:
        self._services = services
        self._bot = bot
        self._due_ids = blocklist.groups_to_leave

    async def run(self, stop: asyncio.Event) -> None:
        """Leave the groups that the blocklist reports, until ``stop`` is set."""
        await tasks.cancel_on_stop(tasks.repeat(self._leave_groups, _INTERVAL_S, stop, stop), stop)

    async def _leave_groups(self, stop: asyncio.Event) -> None:
        retry = retry_telegram("leave_failed", stop)
        for tg_chat_id in list(self._due_ids):
            self._due_ids.remove(tg_chat_id)
            await retry(attempt_call, partial(self._leave, tg_chat_id), stop)

    async def _leave(self, tg_chat_id: int) -> None:
        """Delete the queued updates of a blocked group, and leave it if it is a supergroup."""
        services = self._services
        if tg_chat_id not in await blocks.read_blocked_groups(services):
            return
        job_ids = [job.id for job in await updates.list_drainable_updates(services, tg_chat_id)]
        await services.updates.of(updates.group_of_chat(tg_chat_id)).drain_by_id(job_ids)
        try:
            with suppress(BadRequest, Forbidden):  # the bot has already left
                if is_supergroup(tg_chat_id):
                    await self._bot.leave_chat(tg_chat_id)
                else:  # this reveals an upgrade whose notices expired while the bot was down
                    await self._bot.get_chat_administrators(tg_chat_id)
        except ChatMigrated as error:
            await chats.move_chat(services, tg_chat_id, error.new_chat_id)
