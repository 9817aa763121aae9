"""Handles button presses, which Telegram delivers as callback queries."""

from contextlib import suppress
from functools import partial

from cachetools import LRUCache, TTLCache
from telegram import CallbackQuery, MaybeInaccessibleMessage, Message, User
from telegram.constants import ChatType

from bot.command_parser import find_button, find_command
from bot.commands import Button
from bot.dispatcher import CommandDispatcher
from bot.quotas import QuotaExceededError
from bot.telegram.buttons import callback_data, links
from bot.telegram.client import boards
from bot.telegram.client.api import HANDLER_TIMEOUT_S
from bot.telegram.client.members import Membership
from bot.telegram.client.telegram_client import TelegramClient
from bot.telegram.client.toasts import Toast
from bot.telegram.inbound.handling import comments
from bot.telegram.inbound.handling.drafts import Drafts, Edit, PressState
from bot.telegram.inbound.handling.languages import choose_language
from bot.telegram.inbound.handling.menu_presses import MenuPresses
from bot.telegram.inbound.parsing.envelopes import IS_ON_BOARD, RECEIVED
from bot.telegram.inbound.parsing.senders import to_account
from bot.telegram.outbound import deletions
from bot.texts.render import Renderer
from engine.batcher import Batcher
from engine.game.messages import Reason, RejectedError
from engine.game.model import Account, ChatLocation, Room, Round
from engine.game.request_id import Press
from engine.game.settings import Choice, MenuPage
from engine.ids import RoundId
from engine.service.admin import access, languages
from engine.service.core import directory
from engine.service.core.context import Outcome, Services
from engine.service.core.deleted import AccountDeletedError
from engine.service.core.ordering import SENT, STAMP
from engine.service.core.requests import Request
from engine.service.daily.groups import join_group
from engine.service.play.views import read_own_guesses, read_rules


class PressHandler:
    """Handles callback queries by editing draft guesses, submitting them or running commands."""

    def __init__(
        self, services: Services, client: TelegramClient, commands: CommandDispatcher
    ) -> None:
        self._services = services
        self._bot = client.bot
        self._admins = client.admins
        self._members = client.members
        self._commands = commands
        self._intake = commands.intake
        self._drafts = Drafts(services.redis)
        self._menu = MenuPresses(services, client)
        # Concurrent presses share one database read.
        self._read_language = Batcher(partial(languages.read_chosen_languages, services), limit=500)
        # If another process handles a language change, this cache is stale until the TTL expires.
        self._tap_languages = TTLCache[int, str](maxsize=10_000, ttl=30)
        self._slow_chats = TTLCache[int, None](maxsize=10_000, ttl=5)
        # Editing a draft only needs the round's emoji set, which never changes, so rounds can be
        # cached. Submitting a guess always reads the database.
        self._open_rounds = LRUCache[tuple[int, int], Round](maxsize=10_000)

    async def handle(self, query: CallbackQuery, location: ChatLocation | None) -> Toast | None:
        """Handle a button press and return the toast to show.

        ``location`` is the chat and topic of the button, or None if Telegram omitted the message.
        Return None for an accepted guess, because the score worker answers that callback query.
        """
        action = callback_data.decode(query.data or "")
        is_tap = isinstance(action, callback_data.EditAction)
        renderer = Renderer(await self._find_language(query.from_user, is_tap=is_tap))
        if action is None:
            return Toast(renderer.text("toast_unknown"))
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
            stamp=query.api_kwargs.get(STAMP),
            sent_ms=query.api_kwargs.get(SENT),
        )
        try:
            return await self._dispatch(query, request, renderer, action)
        except RejectedError as error:
            self._services.metrics.rejection_reasons.labels(error.rejection.reason).inc()
            if error.rejection.reason is Reason.WRONG_COUNT:
                return Toast(renderer.render_short_draft_toast(error.rejection))
            renderer = Renderer(renderer.language, is_private=location.is_private)
            return Toast(renderer.render_rejection_toast(error.rejection))

    async def _find_language(self, user: User, *, is_tap: bool) -> str:
        """Return the player's language. Draft edits can't change it, so they use a cache."""
        if not is_tap:
            self._tap_languages.pop(user.id, None)
        chosen = self._tap_languages.get(user.id)
        if chosen is None:
            chosen = await self._read_language(user.id) or ""
            if is_tap:
                self._tap_languages[user.id] = chosen
        return choose_language(chosen, user.language_code)

    async def _dispatch(
        self,
        query: CallbackQuery,
        request: Request,
        renderer: Renderer,
        action: callback_data.Action,
    ) -> Toast | None:
        match action:
            case callback_data.AddEmoji() | callback_data.EraseEmoji():
                return await self._edit_draft(query, request, renderer, action)
            case callback_data.SubmitGuess(round_id):
                return await self._submit_draft(query, request, renderer, round_id)
            case callback_data.ShowOwnGuesses(round_id):
                return await self._show_own_guesses(query, request, renderer, round_id)
            case callback_data.RunCommand(text=text):
                if await self._has_migrated(query.message, action):
                    return Toast(renderer.text("toast_unknown"))
                return await self._run_command(query, request, renderer, text)
            case MenuPage() | Choice():
                return await self._menu.handle(query, request, action)

    async def _edit_draft(
        self,
        query: CallbackQuery,
        request: Request,
        renderer: Renderer,
        action: callback_data.EditAction,
    ) -> Toast:
        apply = partial(self._drafts.apply, to_press(query), request.location, action.round_id)
        round_ = self._open_rounds.get(request.location.key)
        is_cached = round_ is not None and round_.id == action.round_id
        if not is_cached:
            round_ = await self._find_open_round(request, action.round_id)
        if round_ is None:
            state = await apply(Edit.NONE)
        elif isinstance(action, callback_data.AddEmoji):
            emoji_id = round_.keyboard[action.index] if action.index < len(round_.keyboard) else ""
            state = await apply(Edit.ADD, emoji_id=emoji_id, places=round_.size.places)
        else:
            state = await apply(Edit.ERASE)
        await self._remove_second_board(query, request.location, state.newest_board_id)
        if is_cached and not _is_on_newest_board(query, state):  # the round may have ended
            round_ = await self._find_open_round(request, action.round_id)
        if round_ is None:
            return await self._answer_ended_round(query, request, renderer)
        emoji = round_.theme.emoji_of(state.emoji_ids)
        text = renderer.render_draft_toast(emoji, round_.size.places)
        return Toast(text, may_follow_missed_score=state.has_missed_score)

    async def _submit_draft(
        self, query: CallbackQuery, request: Request, renderer: Renderer, round_id: RoundId
    ) -> Toast | None:
        # Presses from one player are handled sequentially, so the calls below can't race.
        apply = partial(self._drafts.apply, to_press(query), request.location, round_id)
        state = await apply(Edit.NONE)
        await self._remove_second_board(query, request.location, state.newest_board_id)
        if state.is_duplicate:
            return None if state.is_sent else Toast()
        if state.is_sent:
            await apply(Edit.RECORD_PRESS)
            return Toast(renderer.text("toast_sent"))
        try:
            await self._intake.submit_emoji_ids(request, round_id, state.emoji_ids)
        except RejectedError as error:
            if error.rejection.reason is Reason.NO_ROUND:
                self._open_rounds.pop(request.location.key, None)
                return await self._answer_ended_round(query, request, renderer)
            if await self._find_open_round(request, round_id):  # avoid Redis keys for forged IDs
                await apply(Edit.RECORD_PRESS)
            raise
        await apply(Edit.MARK_SENT)
        return None

    async def _show_own_guesses(
        self, query: CallbackQuery, request: Request, renderer: Renderer, round_id: RoundId
    ) -> Toast:
        state = await self._drafts.apply(to_press(query), request.location, round_id, Edit.NONE)
        await self._remove_second_board(query, request.location, state.newest_board_id)
        round_ = await self._find_open_round(request, round_id)
        if round_ is None:
            return await self._answer_ended_round(query, request, renderer)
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

    async def _find_open_round(self, request: Request, round_id: RoundId) -> Round | None:
        """Return the round with this ID, or None if it has ended or belongs to another room."""
        round_ = await self._intake.find_round(request)
        if round_ is None:
            self._open_rounds.pop(request.location.key, None)
            return None
        self._open_rounds[request.location.key] = round_
        return round_ if round_.id == round_id else None

    async def _remove_second_board(
        self, query: CallbackQuery, location: ChatLocation, newest_board_id: int | None
    ) -> None:
        """Schedule deletion of the pressed board if a newer one exists.

        Duplicate boards can appear when a send is retried after getting no response.
        """
        if query.message is not None and query.message.message_id < (newest_board_id or 0):
            await self._remove_pressed_board(query, location)

    async def _remove_duplicate_paused_board(self, query: CallbackQuery, request: Request) -> None:
        """Remove an outdated paused board when its only button, *Resume*, is pressed."""
        if await self._intake.find_round(request) is None:
            await self._remove_pressed_board(query, request.location)
            return
        newest_board_id = await boards.read_newest_board(self._services.redis, request.location)
        await self._remove_second_board(query, request.location, newest_board_id)

    async def _answer_ended_round(
        self, query: CallbackQuery, request: Request, renderer: Renderer
    ) -> Toast:
        await self._remove_pressed_board(query, request.location)
        return Toast(renderer.text("toast_old"))

    async def _remove_pressed_board(self, query: CallbackQuery, location: ChatLocation) -> None:
        if query.message is not None and query.api_kwargs.get(IS_ON_BOARD):
            await deletions.schedule_old_board(self._services, location, query.message.message_id)

    async def _locate_button(
        self, query: CallbackQuery, location: ChatLocation | None, action: callback_data.Action
    ) -> ChatLocation | None:
        """Return the chat and topic of a pressed button, or None if they are unknown.

        For old messages, Telegram omits the topic or the entire message from the callback query.
        """
        message = query.message
        if message is not None and message.is_accessible:
            return location
        room = await self._find_room(action)
        if message is None:
            return room.location if room else None
        if room is not None and room.tg_chat_id == message.chat.id:
            return room.location
        return location

    async def _find_room(self, action: callback_data.Action) -> Room | None:
        # Menu buttons carry no room or round ID. ``sanitize_update`` has verified their message.
        if isinstance(action, callback_data.MenuAction):
            return None
        if not isinstance(action, callback_data.RunCommand):
            return await directory.read_room_of_round(self._services, action.round_id)
        if action.room_id is None:
            return None
        rooms = await directory.read_rooms(self._services, [action.room_id])
        return rooms.get(action.room_id)


def to_press(query: CallbackQuery) -> Press:
    """Extract the user ID and query ID, which let any process answer the callback query later."""
    return Press(query.from_user.id, query.id)


def _is_on_newest_board(query: CallbackQuery, state: PressState) -> bool:
    return query.message is not None and query.message.message_id == state.newest_board_id
