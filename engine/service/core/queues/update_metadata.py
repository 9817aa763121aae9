"""What the bot adds to an update on its way to the handler.

The fields are stored inside the message or button press, so they survive the journal and the update
queue. The sanitizer copies only known fields from Telegram, so a sender can't set them.
"""

from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple, Self


class UpdateMetadata(NamedTuple):
    """The fields that the bot has added to a message or button press. None means not set."""

    received_ms: int | None = None
    sent_ms: int | None = None
    """Set only if the update has arrived late."""
    waiting_emoji_ids: Sequence[str] | None = None
    """Marks a guess that waits behind a command. It is empty unless the guess was tapped."""
    rejection: Mapping[str, Any] | None = None
    """The serialized ``Rejection`` of a typed guess that only waits for an explanation."""
    is_on_board: bool | None = None
    """Whether the pressed button is on a board message."""
    last_loss_ms: int | None = None
    """When an earlier press for the same draft may have been lost."""
    is_muted: bool | None = None
    """Overrides what the database says about the sender of a press."""
    first_press_id: str | None = None
    """The earlier press whose guess this waiting press sends again."""

    @classmethod
    def read(cls, content: Mapping[str, Any]) -> Self:
        """Read the metadata of a message or button press."""
        return cls._make(map(content.get, _KEYS))

    def add_to(self, content: dict[str, Any]) -> None:
        """Write the fields that are set into a message or button press, and keep its others."""
        fields = zip(_KEYS, self, strict=True)
        content |= {key: value for key, value in fields if value is not None}

    @property
    def is_waiting(self) -> bool:
        """Whether this is a guess that waits behind a command."""
        return self.waiting_emoji_ids is not None


_STORED_AS: Final = {
    "waiting_emoji_ids": "waits",
    "last_loss_ms": "last_loss",
    "first_press_id": "repeats",
}
_KEYS: Final = [_STORED_AS.get(name, name) for name in UpdateMetadata._fields]
