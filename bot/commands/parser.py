"""Parses chat commands and their arguments from message text and button callback data."""

import re
from typing import Final, NamedTuple

from bot.commands.table import COMMANDS_BY_NAME, Button, Check, Command, Query
from engine.game import parsing

_COMMAND: Final = re.compile(r"/(\w+)(?:@(\w+))?\s*(.*)", re.ASCII | re.DOTALL)
_AFTER_MENTION: Final = r"[,،:!.?]*[\s\u200e\u200f]*"
"""Matches optional punctuation after a mention, then whitespace and Unicode direction marks."""
_LEADING_MENTION: Final = re.compile(rf"^@\w+{_AFTER_MENTION}")
_MAX_ARGUMENT_CHARACTERS: Final = 128
"""Only this many characters after a command are parsed. Valid arguments are far shorter."""


class TypedCommand(NamedTuple):
    """The parts of ``/name@addressee arguments``. A missing part is empty."""

    name: str
    addressee: str
    arguments: str

    def is_for(self, bot_username: str) -> bool:
        """Return whether the command is addressed to this bot (ignoring case) or to none."""
        return self.addressee.lower() in {"", bot_username.lower()}


def parse_command(text: str, bot_username: str) -> TypedCommand | None:
    """Split a command into its parts, or return None if the text isn't a command.

    The command may be unknown, or addressed to another bot.
    """
    found = _COMMAND.fullmatch(_move_mention(text, bot_username))
    return TypedCommand(*found.groups("")) if found else None


def sanitize_input(text: str, bot_username: str, *, is_private: bool) -> str | None:
    """Keep the command or guess in a message, and replace all other text with ``OMITTED``.

    Return None if the bot ignores the message. In a private chat, it also replies to plain text.
    """
    typed = parse_command(text, bot_username)
    if typed is None:
        return _sanitize_chatter(text, is_private=is_private)
    if not typed.is_for(bot_username):
        return None
    name, addressee, arguments = typed
    command = COMMANDS_BY_NAME.get(name.lower())
    if command is None:
        # Other bots also have a /guess command, so we accept it only when it is followed by emoji.
        # Any other unknown command is treated as plain text, or as /help in a private chat.
        chatter = arguments if name.lower() == "guess" else text
        return _sanitize_chatter(chatter, is_private=is_private)
    head = f"/{name}@{addressee}" if addressee else f"/{name}"
    if not arguments.strip():
        return head
    return f"{head} {_sanitize_arguments(command, arguments)}"


def _move_mention(text: str, bot_username: str) -> str:
    """Normalize ``@bot /newgame`` and ``/newgame 5 @bot`` to the ``/newgame@bot`` form.

    Other text is returned unchanged. If several bots are mentioned, a username attached to the
    command takes precedence, followed by our own username.
    """
    if "@" not in text or "/" not in text:
        return text
    command = find_command(text)
    other_bots = "" if command and command.names_member else r"|\w+bot"
    mention = re.compile(rf"@(?<!\w@)({bot_username}{other_bots})\b{_AFTER_MENTION}", re.IGNORECASE)
    bots = [bot.lower() for bot in mention.findall(text)]
    if not bots:
        return text
    rest = mention.sub(" ", text.replace(", @", " @"))
    found = _COMMAND.fullmatch(rest.strip())
    if found is None:
        return text
    name, addressee, arguments = found.groups("")
    mentioned = bot_username if bot_username.lower() in bots else bots[0]
    return f"/{name}@{addressee or mentioned} {arguments}"


def _sanitize_chatter(text: str, *, is_private: bool) -> str | None:
    if not is_private:
        return parsing.sanitize_possible_guess(text)
    if text.startswith("/"):  # an unknown command
        return parsing.sanitize_possible_guess(text) or "/help"
    return parsing.sanitize_guess(text)


def find_command(text: str) -> Command | Query | None:
    """Look up the command in a message, whichever bot it is addressed to, or return None."""
    if "/" not in text:  # the common case, and much faster than the patterns
        return None
    found = _COMMAND.fullmatch(_LEADING_MENTION.sub("", text))
    return COMMANDS_BY_NAME.get(found[1].lower()) if found else None


def find_button(text: str) -> Button:
    """Return the button behaviour for a command string such as ``/newgame easy``."""
    name, _, arguments = text.removeprefix("/").partition(" ")
    command = COMMANDS_BY_NAME.get(name)
    if command is None or not re.fullmatch(command.button_syntax, arguments):
        return Button.NONE
    return command.button


def find_explicit_guess(text: str) -> str | None:
    """Return the text after the guess command, or None if the text is not that command."""
    command = find_command(text)
    if command is None or command.check is not Check.GUESS:
        return None
    return _COMMAND.sub(r"\3", text)


def _sanitize_arguments(command: Command | Query, arguments: str) -> str:
    if command.check is Check.GUESS:
        return parsing.sanitize_guess(arguments)
    words = " ".join(arguments.split())
    known = command.find_arguments(words[:_MAX_ARGUMENT_CHARACTERS])
    if known is None:
        return parsing.OMITTED
    return known if len(known) == len(words) else f"{known} {parsing.OMITTED}"
