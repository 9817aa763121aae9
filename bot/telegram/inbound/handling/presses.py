"""Handles queued button presses. For those on the emoji keyboard, see ``routing/keypad.py``."""

from contextlib import suppress
from functools import partial

from cachetools import TTLCache
from telegram import CallbackQuery, MaybeInaccessibleMessage, Message
from telegram.constants import ChatType

from bot.command_parser import find_button, find_command
from bot.commands import Button
from bot.dispatcher import CommandDispatcher
from bot.quotas import QuotaExceededError
from bot.telegram.buttons import callback_data, links
from bot.telegram.client import boards
from bot.telegram.client.api import HANDLER_TIMEOUT_S
from bot.telegram.client.languages import choose_language
from bot.telegram.client.members import Membership
from bot.telegram.client.telegram_client import TelegramClient
from bot.telegram.client.toasts import Toast
from bot.telegram.inbound.handling import comments
from bot.telegram.inbound.handling.menu_presses import MenuPresses
from bot.telegram.inbound.parsing.envelopes import IS_ON_BOARD
from bot.telegram.inbound.parsing.senders import choose_location, to_account
from bot.telegram.outbound import deletions
from bot.texts.render import Renderer
from engine.batcher import Batcher
from engine.game.messages import RejectedError
from engine.game.model import Account, ChatLocation, Room, Round
from engine.game.request_id import Press
from engine.game.settings import Choice, MenuPage
from engine.ids import RoundId
from engine.service.admin import access, languages
from engine.service.core import directory
from engine.service.core.context import Services
from engine.service.core.deleted import AccountDeletedError
from engine.service.core.requests import Outcome, Request
from engine.service.core.updates import RECEIVED, SENT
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

    async def handle(self, query: CallbackQuery, location: ChatLocation | None) -> Toast:
        """Handle a button press and return the toast to show.

        ``location`` is the chat and topic of the button, or None if Telegram omitted the message.
        """
        action = callback_data.decode(query.data or "")
        chosen = await self._read_language(query.from_user.id)
        renderer = Renderer(choose_language(chosen, query.from_user.language_code))
        if action is None or isinstance(action, callback_data.Tap):
            return self._reject(location, renderer.text("toast_unknown"))
        location = await self._locate_button(query, location, action)
        if location is None:
            return Toast(renderer.text("toast_old"))
        account = to_account(query.from_user)
        request = Request(
            location,
            account,
            to_press(query).request_id,
            renderer.language,
            received_ms=query.api_kwargs.get(RECEIVED),
            sent_ms=query.api_kwargs.get(SENT),
        )
        try:
            return await self._dispatch(query, request, renderer, action)
        except RejectedError as error:
            self._services.metrics.rejection_reasons.labels(error.rejection.reason).inc()
            renderer = Renderer(renderer.language, is_private=location.is_private)
            text = renderer.render_rejection_toast(error.rejection, self._services.clock.now_ms())
            return self._reject(location, text)

    def _reject(self, location: ChatLocation | None, text: str) -> Toast:
        if location is not None:
            self._services.metrics.traffic.dropped[location.key] += 1
        return Toast(text)

    async def _dispatch(
        self,
        query: CallbackQuery,
        request: Request,
        renderer: Renderer,
        action: _Action,
    ) -> Toast:
        match action:
            case callback_data.ShowOwnGuesses(round_id):
                return await self._show_own_guesses(query, request, renderer, round_id)
            case callback_data.RunCommand(text=text):
                if await self._has_migrated(query.message, action):
                    return self._reject(request.location, renderer.text("toast_unknown"))
                return await self._run_command(query, request, renderer, text)
            case MenuPage() | Choice():
                return await self._menu.handle(query, request, action)

    async def _show_own_guesses(
        self, query: CallbackQuery, request: Request, renderer: Renderer, round_id: RoundId
    ) -> Toast:
        await self._remove_second_board(query, request.location)
        round_ = await self._find_open_round(request)
        if round_ is None or round_.id != round_id:
            await self._remove_pressed_board(query, request.location)
            return self._reject(request.location, renderer.text("toast_old"))
        account = to_account(query.from_user)
        guesses = await read_own_guesses(self._services, round_, account)
        return Toast(renderer.render_own_guesses_toast(guesses))

    async def _run_command(
        self, query: CallbackQuery, request: Request, renderer: Renderer, text: str
    ) -> Toast:
        button = find_button(text)
        if button is Button.OPENS_DAILY and not request.location.is_private:
            await access.check_access(self._services, request)
            await self._join_group_soon(request, to_account(query.from_user))
            return Toast(url=links.link_daily(self._bot.link), may_follow_missed_score=False)
        if button is Button.SHOWS_RULES:
            rules = await read_rules(self._services, request)
            return Toast(renderer.render_rules_toast(rules), may_follow_missed_score=False)
        if query.api_kwargs.get(IS_ON_BOARD):
            await self._remove_duplicate_paused_board(query, request)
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

    async def _join_group_soon(self, request: Request, account: Account) -> None:
        """Add the player to the group's daily standings, waiting up to ``HANDLER_TIMEOUT_S``.

        Finishing before the puzzle opens ensures that the result counts, and lets a failed join be
        retried. If Telegram is slow, the join runs in the background so that it doesn't block other
        button presses in the chat.
        """
        tg_chat_id = request.location.tg_chat_id
        joining = self._join_group(request, account)
        if tg_chat_id in self._slow_chats:
            self._services.background.spawn(joining)
        elif not await self._services.background.run_or_detach(joining, HANDLER_TIMEOUT_S):
            self._slow_chats[tg_chat_id] = None

    async def _join_group(self, request: Request, account: Account) -> None:
        """Add a user to the group's daily standings, unless Telegram reports a non-member.

        The check is needed because non-members can press buttons in a public group. If the lookup
        fails, the user is added unverified. A user who exceeds the lookup quota is skipped, even if
        they are a member.
        """
        room = await directory.register_room(self._services, request.location)
        with suppress(QuotaExceededError, AccountDeletedError):
            membership = await self._members.check(
                room.chat_id, room.tg_chat_id, account.tg_user_id
            )
            if membership is not Membership.NOT_MEMBER:
                await join_group(self._services, request.location, account, request.received_ms)

    async def _find_open_round(self, request: Request) -> Round | None:
        playing = await directory.read_playing_room(self._services, request.location)
        return playing[1] if playing else None

    async def _remove_second_board(self, query: CallbackQuery, location: ChatLocation) -> None:
        """Schedule deletion of the pressed board if a newer one exists.

        Duplicate boards can appear when a send is retried after getting no response.
        """
        newest_board_id = await boards.read_newest_board(self._services.redis, location)
        if query.message is not None and query.message.message_id < (newest_board_id or 0):
            await self._remove_pressed_board(query, location)

    async def _remove_duplicate_paused_board(self, query: CallbackQuery, request: Request) -> None:
        """Remove an outdated paused board when its only button, *Resume*, is pressed."""
        if await self._find_open_round(request) is None:
            await self._remove_pressed_board(query, request.location)
        else:
            await self._remove_second_board(query, request.location)

    async def _remove_pressed_board(self, query: CallbackQuery, location: ChatLocation) -> None:
        if query.message is not None and query.api_kwargs.get(IS_ON_BOARD):
            await deletions.schedule_old_board(self._services, location, query.message.message_id)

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


def to_press(query: CallbackQuery) -> Press:
    """Extract the user ID and query ID, which let any process answer the callback query later."""
    return Press(query.from_user.id, query.id)
