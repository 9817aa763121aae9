"""The limits on the way from Telegram to the score worker that operators can't configure."""

from typing import Final, NamedTuple


class Capacity(NamedTuple):
    """Limits on the number of updates or guesses. Tests lower them, to reach them quickly."""

    poll_size: int = 100
    """The most that Telegram allows: https://core.telegram.org/bots/api#getupdates."""
    large_batch: int = 50
    """From this size on, a poll is worth the two extra Redis writes of the journal."""
    chat_updates: int = 10_000
    """Queued updates per chat, which lets a large crowd press a button at once."""
    sender_updates: int = 1_000
    """Queued updates per sender in one chat."""
    member_commands: int = 50
    """Members' commands in an urgent group.

    The limit applies separately to the commands that change a round, and to all other commands.
    """
    waiting: int = 500
    """Once an urgent group has this many updates, only a correct guess still waits there.

    This bounds the delay of the next admin command.
    """
    waiting_late: int = 5_000
    """Replaces ``waiting`` for a typed guess that arrives late.

    It is higher, because a backlog delivers many guesses even during a quick admin lookup.
    """
    room_backlog: int = 16_000
    """The room cap for late typed guesses. With all its guesses, a room takes about 10 MB."""
    player_backlog: int = 12_000
    """The player cap for late typed guesses, which leaves room for those of other players."""
    awaited_guesses: int = 1_000
    """A command doesn't wait for more queued guesses than this."""
    race_batch: int = 500
    """Guesses per transaction before a win. The ceiling doesn't apply, to announce it soon."""


DEFAULT_CAPACITY: Final = Capacity()
