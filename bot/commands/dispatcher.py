"""Dispatches text messages to a command handler, or explains why a guess was rejected."""

from bot.commands.parser import parse_command
from bot.commands.table import COMMANDS_BY_NAME, Check, Command, Invocation, Query
from engine.game.messages import Reason, RejectedError
from engine.game.model import Account
from engine.game.request_id import is_typed
from engine.service.admin.access import AskIfAdmin, check_access, check_admin, check_not_ignored
from engine.service.admin.pause import is_idle
from engine.service.core.context import Services
from engine.service.core.requests import Outcome, Request
from engine.service.play.rejections import explain_rejection
from engine.service.play.rounds import catch_up


class CommandDispatcher:
    """Handles commands and rejected guesses. Commands addressed to another bot are ignored."""

    def __init__(self, services: Services, username: str) -> None:
        self._services = services
        self._username = username.lower()

    async def run(
        self,
        request: Request,
        text: str,
        ask_if_admin: AskIfAdmin,
        replied_to: Account | None = None,
    ) -> Outcome:
        """Check permissions and run a command. Commands for other bots are ignored.

        Any other text is ignored, unless the request has a ``rejection``.

        Raises:
            RejectedError: The command or guess was rejected. The caller must notify the sender.
        """
        typed = parse_command(text, self._username)
        if typed is None:
            return await explain_rejection(self._services, request)
        if not typed.is_for(self._username):
            return Outcome.IGNORED
        command = COMMANDS_BY_NAME.get(typed.name.lower())
        if command is None:
            return await explain_rejection(self._services, request)
        call = Invocation(typed.arguments, ask_if_admin, replied_to)
        if command.check is Check.ADMIN:
            await catch_up(self._services, request)
        if not typed.addressee and await self._is_for_another_bot(command, request, call):
            return Outcome.IGNORED
        await self._check_permissions(command, request, ask_if_admin)
        return await command.run(self._services, request, call)

    async def _is_for_another_bot(
        self, command: Command | Query, request: Request, call: Invocation
    ) -> bool:
        """Return whether an unaddressed /pause or /resume is probably meant for a music bot.

        We assume so only in a group or topic that has no open round and isn't paused. Even there,
        we accept an admin's /pause if it has any text, if any topic has had a round recently, or if
        a game night is on or near. We accept their /resume if another topic is paused.

        Raises:
            RejectedError: If an admin must be told why the command is ignored.
        """
        if command.is_ours_if is None or command.find_arguments(call.arguments):
            return False
        if request.location.is_private or not is_typed(request.request_id):
            return False
        if not await is_idle(self._services, request.location):
            return False
        if await command.is_ours_if(self._services, request, call):
            # None means that the admin lookup failed. The sender may be an admin, so handle the
            # command and report the failure.
            return await call.ask_if_admin() is False
        if explain := command.explain_if_ignored:
            await explain(self._services, request, call.ask_if_admin, self._username)
        return True

    async def _check_permissions(
        self, command: Command | Query, request: Request, ask_if_admin: AskIfAdmin
    ) -> None:
        if isinstance(command, Command) and request.is_channel:  # the real sender is unknown
            raise RejectedError(Reason.SENT_AS_CHANNEL)
        match command.check:
            case Check.ACCESS:
                await check_access(self._services, request)
            case Check.ADMIN:
                await check_admin(self._services, request, ask_if_admin)
            case Check.NOT_IGNORED if is_typed(request.request_id):
                await check_not_ignored(self._services, request)
