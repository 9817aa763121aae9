"""Handles queued button presses. For those on the emoji keyboard, see ``routing/keypad.py``."""

from contextlib import suppress
from functools import partial

from cachetools import TTLCache
from telegram import CallbackQuery, MaybeInaccessibleMessage, Message
from telegram.constants import ChatType

from bot.commands.dispatcher import CommandDispatcher
from bot.commands.parser import find_button, find_command
from bot.commands.table import Button
from bot.quotas import QuotaExceededError
from bot.telegram.buttons import callback_data, links
from bot.telegram.client import boards
from bot.telegram.client.api import HANDLER_TIMEOUT_S, Json
from bot.telegram.client.languages import choose_language
from bot.telegram.client.members import Membership
from bot.telegram.client.telegram_client import TelegramClient
from bot.telegram.client.toasts import Toast
from bot.telegram.inbound.handling import comments
from bot.telegram.inbound.handling.menu_presses import MenuPresses
from bot.telegram.inbound.parsing.senders import (
    choose_location,
    locate_message,
    read_account,
    read_press,
)
from bot.telegram.outbound import deletions
from bot.texts.render import Renderer
from engine.batcher import Batcher
from engine.game.messages import RejectedError
from engine.game.model import ChatLocation, Room
from engine.game.settings import Choice, MenuPage
from engine.ids import RoundId
from engine.service.admin import access, languages
from engine.service.core import directory
from engine.service.core.context import Services
from engine.service.core.deleted import AccountDeletedError
from engine.service.core.queues.update_metadata import UpdateMetadata
from engine.service.core.requests import Outcome, Request
from engine.service.daily.groups import join_group
from engine.service.play.views import read_own_guesses, read_rules

_Action = callback_data.ShowOwnGuesses | callback_data.RunCommand | callback_data.MenuAction


class PressHandler:
    """Handles callback queries by running commands, or showing a player's guesses."""

    def __init__(
        self, services: Services, client: TelegramClient, commands: CommandDispatcher
    ) -> None:
        self._services = services
        self._bot = client.bot
        self._admins = client.admins
        self._members = client.members
        self._commands = commands
        self._menu = MenuPresses(services, client)
        # Concurrent presses share one database read.
        self._read_language = Batcher(partial(languages.read_chosen_languages, services), limit=500)
        self._slow_chats = TTLCache[int, None](maxsize=10_000, ttl=5)

    async def handle(self, query: CallbackQuery, content: Json) -> Toast:
        """Handle a button press and return the toast to show. ``content`` is its raw form."""
        location = locate_message(content["message"]) if query.message else None
        action = callback_data.decode(query.data or "")
        chosen = await self._read_language(query.from_user.id)
        renderer = Renderer(choose_language(chosen, query.from_user.language_code))
        if action is None or isinstance(action, callback_data.Tap):
            return self._reject(location, renderer.text("toast_unknown"))
        location = await self._locate_button(query, location, action)
        if location is None:
            return Toast(renderer.text("toast_old"))
        request = read_press(content, location, read_account(content["from"]), renderer.language)
        try:
            match action:
                case callback_data.ShowOwnGuesses(round_id):
                    return await self._show_own_guesses(query, request, renderer, round_id)
                case callback_data.RunCommand():
                    return await self._run_command(query, request, renderer, action)
                case MenuPage() | Choice():
                    return await self._menu.handle(query, request, action)
        except RejectedError as error:
            self._services.metrics.rejection_reasons.labels(error.rejection.reason).inc()
            renderer = Renderer(renderer.language, is_private=location.is_private)
            text = renderer.render_rejection_toast(error.rejection, self._services.clock.now_ms())
            return self._reject(location, text)

    def _reject(self, location: ChatLocation | None, text: str) -> Toast:
        if location is not None:
            self._services.metrics.traffic.dropped[location.key] += 1
        return Toast(text)

    async def _show_own_guesses(
        self, query: CallbackQuery, request: Request, renderer: Renderer, round_id: RoundId
    ) -> Toast:
        round_ = await directory.read_open_round(self._services, request.location)
        is_over = round_ is None or round_.id != round_id
        await self._remove_old_board(query, request.location, is_over=is_over)
        if round_ is None or is_over:
            return self._reject(request.location, renderer.text("toast_old"))
        guesses = await read_own_guesses(self._services, round_, query.from_user.id)
        return Toast(renderer.render_own_guesses_toast(guesses), round_id=round_id)

    async def _run_command(
        self,
        query: CallbackQuery,
        request: Request,
        renderer: Renderer,
        action: callback_data.RunCommand,
    ) -> Toast:
        if await self._has_migrated(query.message, action):
            return self._reject(request.location, renderer.text("toast_unknown"))
        text = action.text
        button = find_button(text)
        if button is Button.OPENS_DAILY and not request.location.is_private:
            await access.check_access(self._services, request)
            await self._join_group_soon(request)
            return Toast(url=links.link_daily(self._bot.link), may_follow_missed_score=False)
        if button is Button.SHOWS_RULES:
            rules = await read_rules(self._services, request)
            return Toast(renderer.render_rules_toast(rules), may_follow_missed_score=False)
        if _is_on_board(query):  # *Resume*, the only button of a paused board
            is_over = await directory.read_open_round(self._services, request.location) is None
            await self._remove_old_board(query, request.location, is_over=is_over)
        command = find_command(text)
        if command is not None and isinstance(query.message, Message):
            await comments.move_game_to_command(self._services, request, command, query.message)
        ask_if_admin = partial(self._admins.ask_if_admin, request)
        outcome = await self._commands.run(request, text, ask_if_admin)
        if outcome is Outcome.DELETED:
            return Toast(renderer.text("toast_deleted"))
        return Toast()

    async def _has_migrated(
        self, message: MaybeInaccessibleMessage | None, action: callback_data.RunCommand
    ) -> bool:
        """Return whether the button is in a group that has since become a supergroup.

        The command is not forwarded to the supergroup, because the room ID in the callback data
        could be forged.
        """
        if message is None or message.chat.type != ChatType.GROUP:
            return False
        room = await self._find_room(action)
        return room is not None and room.tg_chat_id != message.chat.id

    async def _join_group_soon(self, request: Request) -> None:
        """Add the player to the group's daily standings, waiting up to ``HANDLER_TIMEOUT_S``.

        Finishing before the puzzle opens ensures that the result counts, and lets a failed join be
        retried. If Telegram is slow, the join runs in the background so that it doesn't block other
        button presses in the chat.
        """
        tg_chat_id = request.location.tg_chat_id
        joining = self._join_group(request)
        if tg_chat_id in self._slow_chats:
            self._services.background.spawn(joining)
        elif not await self._services.background.run_or_detach(joining, HANDLER_TIMEOUT_S):
            self._slow_chats[tg_chat_id] = None

    async def _join_group(self, request: Request) -> None:
        """Add a user to the group's daily standings, unless Telegram reports a non-member.

        The check is needed because non-members can press buttons in a public group. If the lookup
        fails, the user is added unverified. A user who exceeds the lookup quota is skipped, even if
        they are a member.
        """
        account = request.account
        assert account is not None  # noqa: S101 - a press is never anonymous
        room = await directory.register_room(self._services, request.location)
        with suppress(QuotaExceededError, AccountDeletedError):
            membership = await self._members.check(
                room.chat_id, room.tg_chat_id, account.tg_user_id
            )
            if membership is not Membership.NOT_MEMBER:
                await join_group(self._services, request.location, account, request.received_ms)

    async def _remove_old_board(
        self, query: CallbackQuery, location: ChatLocation, *, is_over: bool
    ) -> None:
        """Schedule the deletion of a pressed board if it is obsolete."""
        if query.message is None or not _is_on_board(query):
            return
        message_id = query.message.message_id
        newest_id = await boards.read_newest_board(self._services.redis, location)
        if boards.is_obsolete(message_id, newest_id, is_over=is_over):
            await deletions.schedule_old_board(self._services, location, message_id)

    async def _locate_button(
        self, query: CallbackQuery, location: ChatLocation | None, action: _Action
    ) -> ChatLocation | None:
        """Return the chat and topic of a pressed button, or None if they are unknown."""
        if query.message is not None and query.message.is_accessible:
            return location
        return choose_location(location, await self._find_room(action))

    async def _find_room(self, action: _Action) -> Room | None:
        # Menu buttons carry no room or round ID. ``sanitize_update`` has verified their message.
        if isinstance(action, callback_data.MenuAction):
            return None
        if not isinstance(action, callback_data.RunCommand):
            found = await directory.read_rooms_of_rounds(self._services, [action.round_id])
            return found.get(action.round_id)
        if action.room_id is None:
            return None
        rooms = await directory.read_rooms(self._services, [action.room_id])
        return rooms.get(action.room_id)


def _is_on_board(query: CallbackQuery) -> bool:
    return bool(UpdateMetadata.read(query.api_kwargs).is_on_board)
