"""Chat commands and their handlers.

Each command is an entry in the ``COMMANDS`` table. Dispatch, permissions, menus, ``/help``, buttons
and ``sanitize_update`` all read that table, so none of them hard-codes a command name.
"""

import re
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import KW_ONLY, dataclass
from enum import Enum, auto
from functools import partial
from typing import Final, NamedTuple

from bot.texts.durations import read_minutes
from engine.game import days, messages
from engine.game.messages import Message, Reason, RejectedError
from engine.game.model import Account
from engine.game.nights import NIGHT_MS
from engine.game.rules import SIZES, Size
from engine.game.settings import Choice, MenuPage, Setting
from engine.game.themes import THEMES, Theme
from engine.game.zones import ZONES_BY_ABBREVIATION
from engine.service.admin import pause
from engine.service.admin.access import AskIfAdmin, check_access
from engine.service.admin.bans import ignore
from engine.service.admin.greetings import reply_to_start
from engine.service.admin.settings import change_setting, show_menu
from engine.service.core.context import Services
from engine.service.core.requests import Outcome, Request, reply
from engine.service.daily import groups, rounds
from engine.service.play import views
from engine.service.play.nights.starting import start_now
from engine.service.play.rejections import explain_rejection
from engine.service.play.rounds import catch_up, end_open_round, open_round
from engine.service.play.seals import read_seals
from engine.service.privacy import accept_deletion, offer_deletion, read_privacy_page

_MAX_ROUND_OPTIONS: Final = 2
_SIZES_BY_WORD: Final = {**SIZES, "hard": SIZES["classic"]}
_TIME_ZONES: Final = {name.lower(): name for name in days.list_time_zones()}
_PAGES: Final = (Setting.ZONE, Setting.DIGEST)
"""The pages of the settings menu that a button elsewhere can open."""
_SETTINGS_OPTION: Final = "|".join([*_PAGES, *ZONES_BY_ABBREVIATION, *map(re.escape, _TIME_ZONES)])


class Invocation(NamedTuple):
    """The details of a command, in addition to its ``Request``.

    ``arguments`` is the text after the command name. ``replied_to`` is the author of the message
    that the command replies to (see ``reads_reply``).
    """

    arguments: str
    ask_if_admin: AskIfAdmin
    replied_to: Account | None

    @property
    def words(self) -> list[str]:
        return self.arguments.split()


class Menu(Enum):
    """The Telegram command menus in which a command is listed."""

    PLAYERS = auto()
    ADMINS = auto()
    """Listed for group admins and in private chats."""
    GROUP_ADMINS = auto()
    PRIVATE = auto()
    """Listed only in private chats, because group members might send it by accident."""
    HIDDEN = auto()


PRIVATE_MENUS: Final = (Menu.PLAYERS, Menu.ADMINS, Menu.PRIVATE)
"""The menus whose commands are listed in a private chat."""


class Check(Enum):
    """The permission check that the dispatcher performs before running a command."""

    ACCESS = auto()
    """The sender must not be ignored or muted, and the game must be enabled in the topic."""
    ADMIN = auto()
    """The sender must be an admin. These commands get priority, because they can stop a flood."""
    NOT_IGNORED = auto()
    """The sender must not be on the ignore list. The command works in any topic.

    The *Delete my data* button skips this check, because it posts nothing to the chat.
    """
    GUESS = auto()
    """The arguments are a guess, which was checked before the command was queued."""
    IN_SERVICE = auto()
    """No check. The service function checks access itself, because the Mini App calls it too."""


class Button(Enum):
    """How a command behaves when it is triggered by an inline button."""

    NONE = auto()
    """Button presses are ignored. Otherwise a muted member could forge one to make the bot post."""
    RUNS = auto()
    SHOWS_RULES = auto()
    """Shows the rules in a pop-up instead of posting them to the chat."""
    OPENS_DAILY = auto()
    """Redirects the user from a group to their private chat, and runs the command there."""


@dataclass(frozen=True, slots=True)
class _Entry:
    """An entry in the ``COMMANDS`` table.

    Attributes:
        syntax: A regular expression for typed arguments, or a function that extracts them.
            ``sanitize_input`` drops all other text.
        button_syntax: A regular expression for the arguments in callback data.
        reads_reply: The handler needs the author of the replied-to message.
        names_member: A mention in the arguments refers to a member, even if it ends in "bot".
        is_ours_if: Set only for commands that music bots use too. An idle room ignores such a
            command, unless an admin sent it and this function returns True.
        explain_if_ignored: Called with the bot's username if ``is_ours_if`` returns False.
        changes_round: It starts or ends a round, so it is kept in order with the admin commands.
        moves_game: Between rounds, it can move the game out of a channel comment thread.
        shows_board: During a round, the bot replies with the board.
        sets_language: A new group takes its language from the sender.
    """

    name: str
    _: KW_ONLY
    menu: Menu = Menu.PLAYERS
    check: Check = Check.ACCESS
    syntax: str | Callable[[str], str | None] = ""
    button: Button = Button.NONE
    button_syntax: str = ""
    reads_reply: bool = False
    names_member: bool = False
    is_ours_if: Callable[[Services, Request, Invocation], Awaitable[bool]] | None = None
    explain_if_ignored: Callable[[Services, Request, AskIfAdmin, str], Awaitable[None]] | None = (
        None
    )
    changes_round: bool = False
    moves_game: bool = False
    shows_board: bool = False
    sets_language: bool = False

    def find_arguments(self, words: str) -> str | None:
        """Return the arguments that ``syntax`` accepts in ``words``, or None if it doesn't match.

        A regular expression must match whole words from the start. It ignores case.
        """
        if callable(self.syntax):
            return self.syntax(words)
        found = re.match(rf"({self.syntax})(?= |$)", words, re.IGNORECASE)
        return found[0] if found else None


@dataclass(frozen=True, slots=True)
class Command(_Entry):
    """A command whose handler sends the reply itself."""

    run: Callable[[Services, Request, Invocation], Awaitable[Outcome]]


@dataclass(frozen=True, slots=True)
class Query(_Entry):
    """A read-only command whose handler returns the reply."""

    read: Callable[[Services, Request], Awaitable[Message]]
    followed_by: Sequence[Message] = ()

    async def run(self, services: Services, request: Request, _call: Invocation) -> Outcome:
        """Reply with the message that ``read`` returns, and those in ``followed_by``."""
        return await reply(services, request, await self.read(services, request), *self.followed_by)


async def _start(services: Services, request: Request, call: Invocation) -> Outcome:
    """Greet the player. Deep links also send /start, with a parameter."""
    if not request.location.is_private:
        return await reply_to_start(services, request, is_link=bool(call.words))
    if call.words == ["today"]:  # the deep link in shared daily results
        return await rounds.open_daily(services, request)
    if call.words == ["reminder"]:  # the deep link in the Mini App's daily result
        return await show_menu(services, request, messages.SettingsMenu(MenuPage(Setting.DIGEST)))
    return await reply(services, request, messages.HelpPage("start"))


async def _today(services: Services, request: Request, _call: Invocation) -> Outcome:
    """Open the daily puzzle. In a group, show who has solved it and a button that opens it.

    The group reply reads all solvers and the whole history, which takes 20 ms for 5,000 solvers and
    two years of results.
    """
    if request.location.is_private:
        return await rounds.open_daily(services, request)
    if request.account is not None:
        await groups.record_presence(services, request.location, request.account)
    return await reply(services, request, await groups.read_standings(services, request.location))


async def _newgame(services: Services, request: Request, call: Invocation) -> Outcome:
    try:
        size, theme, minutes = _parse_round_options(call.arguments)
    except RejectedError:
        await check_access(services, request)  # an ignored player must not get the usage hint
        raise
    return await open_round(
        services, request, call.ask_if_admin, size, theme=theme, minutes=minutes
    )


def _parse_round_options(text: str) -> tuple[Size | None, Theme | None, int | None]:
    """Parse an optional size, theme and duration in minutes, given in any order."""
    names, rest = _split_round_options(text)
    size: Size | None = None
    theme: Theme | None = None
    for name in names:
        if name in _SIZES_BY_WORD and size is None:
            size = _SIZES_BY_WORD[name]
        elif name in THEMES and theme is None:
            theme = THEMES[name]
        else:
            raise RejectedError(Reason.UNKNOWN_OPTION)
    minutes = None
    if rest:
        minutes = read_minutes(rest)
        if minutes is None:
            raise RejectedError(Reason.UNKNOWN_OPTION)
    return size, theme, minutes


def _split_round_options(text: str) -> tuple[list[str], str]:
    """Return the names of sizes and themes, and the remaining text."""
    words = text.lower().split()
    names = [word for word in words if word in _SIZES_BY_WORD or word in THEMES]
    return names, " ".join(word for word in words if word not in names)


def _find_round_options(text: str) -> str | None:
    names, rest = _split_round_options(text)
    options = [*names[:_MAX_ROUND_OPTIONS], _keep_duration(rest)]
    return " ".join(filter(None, options)) or None


def _keep_duration(text: str) -> str | None:
    return None if read_minutes(text) is None else text


async def _board(services: Services, request: Request, _call: Invocation) -> Outcome:
    return await views.show_board(services, request)


async def _guess(services: Services, request: Request, _call: Invocation) -> Outcome:
    return await explain_rejection(services, request)


async def _endgame(services: Services, request: Request, call: Invocation) -> Outcome:
    _reject_words(call)
    return await end_open_round(services, request, call.ask_if_admin)


async def _gamenight(services: Services, request: Request, call: Invocation) -> Outcome:
    minutes = read_minutes(call.arguments) if call.words else NIGHT_MS // 60_000
    if minutes is None:
        raise RejectedError(Reason.BAD_NIGHT)
    await catch_up(services, request)
    return await start_now(services, request, minutes)


async def _deleteme(services: Services, request: Request, call: Invocation) -> Outcome:
    """Ask for confirmation, or delete the player's data if they have confirmed.

    The confirmation button passes the Telegram user ID and an expiry time as arguments.
    """
    words = call.words
    if len(words) == 2 and all(word.isdecimal() for word in words):
        tg_user_id, until_s = map(int, words)
        return await accept_deletion(services, request, messages.DeletionOffer(tg_user_id, until_s))
    return await offer_deletion(services, request)


async def _pause(services: Services, request: Request, call: Invocation) -> Outcome:
    """Pause the game indefinitely, unless the whole text is a usable duration."""
    minutes = read_minutes(call.arguments)
    if minutes and minutes <= pause.MAX_PAUSE_MINUTES:
        return await pause.pause(services, request, minutes)
    return await pause.pause(services, request, None, explains_durations=bool(call.words))


async def _is_our_pause(services: Services, request: Request, call: Invocation) -> bool:
    return bool(call.words) or await pause.has_recent_round_or_night(services, request)


async def _is_our_resume(services: Services, request: Request, _call: Invocation) -> bool:
    return await pause.has_paused_topic(services, request)


async def _resume(services: Services, request: Request, call: Invocation) -> Outcome:
    _reject_words(call)
    return await pause.resume(services, request)


def _reject_words(call: Invocation) -> None:
    """Reject any arguments, so that "/endgame in 5 minutes" doesn't end the round immediately."""
    if call.words:
        raise RejectedError(Reason.EXTRA_WORDS)


async def _settings(services: Services, request: Request, call: Invocation) -> Outcome:
    """Send the settings menu.

    If the argument is an IANA time zone name, set that zone first. If it is one of ``_PAGES``, open
    that page.
    """
    if not call.words:
        return await show_menu(services, request, messages.SettingsMenu())
    option = call.arguments.strip().lower()
    if option in _PAGES:
        return await show_menu(services, request, messages.SettingsMenu(MenuPage(Setting(option))))
    if option in ZONES_BY_ABBREVIATION:
        suggestion = f"/settings {ZONES_BY_ABBREVIATION[option]}"
        raise RejectedError(Reason.ZONE_ABBREVIATION, words=(suggestion,))
    time_zone = _TIME_ZONES.get(option)
    if time_zone is None:
        raise RejectedError(Reason.BAD_TIME_ZONE)
    return await change_setting(services, request, Choice(Setting.ZONE, time_zone))


async def _ignore(services: Services, request: Request, call: Invocation) -> Outcome:
    """Ignore the author of the replied-to message, or show a list of players to choose from."""
    if request.location.is_private:
        raise RejectedError(Reason.GROUPS_ONLY)
    if call.replied_to is None:
        return await show_menu(services, request, messages.SettingsMenu(MenuPage(Setting.IGNORE)))
    _reject_words(call)
    return await ignore(services, request, call.replied_to)


async def _read_help(_services: Services, request: Request) -> messages.HelpPage:
    if request.location.is_private:
        names = tuple(command.name for command in list_commands(*PRIVATE_MENUS))
        return messages.HelpPage("help", commands=names)
    for_players = tuple(command.name for command in list_commands(Menu.PLAYERS, Menu.PRIVATE))
    return messages.HelpPage("help", commands=for_players, admin_commands=("pause", "adminhelp"))


async def _read_admin_help(_services: Services, _request: Request) -> messages.HelpPage:
    names = tuple(command.name for command in list_commands(Menu.ADMINS, Menu.GROUP_ADMINS))
    return messages.HelpPage("help", admin_commands=names)


_AdminCommand: Final = partial(Command, menu=Menu.GROUP_ADMINS, check=Check.ADMIN)
COMMANDS: Final[tuple[Command | Query, ...]] = (
    Command("start", _start, menu=Menu.HIDDEN, syntax="today|reminder", sets_language=True),
    Command(
        "newgame",
        _newgame,
        check=Check.IN_SERVICE,
        syntax=_find_round_options,
        button=Button.RUNS,
        button_syntax=r"\w*",
        changes_round=True,
        moves_game=True,
        shows_board=True,
    ),
    Command("today", _today, button=Button.OPENS_DAILY),
    Command("board", _board, button=Button.RUNS, shows_board=True),
    Query("guesses", views.read_guess_list, followed_by=[messages.BOARD_AFTER_LIST]),
    Query("me", views.read_own_profile),
    Query("top", views.read_leaderboard),
    Command("g", _guess, check=Check.GUESS),
    Command("endgame", _endgame, changes_round=True),
    Query("rules", views.read_rules, button=Button.SHOWS_RULES),
    Query("seal", read_seals),
    Query("privacy", read_privacy_page, check=Check.NOT_IGNORED),
    Query("help", _read_help),
    Query("adminhelp", _read_admin_help, menu=Menu.HIDDEN),
    _AdminCommand(
        "settings",
        _settings,
        menu=Menu.ADMINS,
        syntax=_SETTINGS_OPTION,
        button=Button.RUNS,
        button_syntax=f"({'|'.join(_PAGES)})?",
    ),
    _AdminCommand(
        "pause",
        _pause,
        syntax=_keep_duration,
        is_ours_if=_is_our_pause,
        explain_if_ignored=pause.explain_idle_pause,
    ),
    _AdminCommand("resume", _resume, button=Button.RUNS, is_ours_if=_is_our_resume),
    _AdminCommand(
        "gamenight",
        _gamenight,
        syntax=_keep_duration,
        button=Button.RUNS,
        changes_round=True,
        moves_game=True,
    ),
    _AdminCommand("ignore", _ignore, reads_reply=True, names_member=True),
    Command("daily", _today, menu=Menu.HIDDEN),
    Command(
        "deleteme",
        _deleteme,
        menu=Menu.PRIVATE,
        check=Check.NOT_IGNORED,
        button=Button.RUNS,
        button_syntax=r"\d+ \d+",
    ),
)
"""All commands, in menu order. Each listed one needs a ``command_NAME`` translation string."""
COMMANDS_BY_NAME: Final = {command.name: command for command in COMMANDS}


def list_commands(*menus: Menu) -> list[Command | Query]:
    """Return the commands that are in any of the menus, in the order of ``COMMANDS``."""
    return [command for command in COMMANDS if command.menu in menus]
