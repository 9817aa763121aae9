"""Models for the console's query strings and forms."""

from collections.abc import Mapping
from functools import partial
from typing import Annotated

from pydantic import (
    AfterValidator,
    BaseModel,
    BeforeValidator,
    Field,
    NonNegativeInt,
    StringConstraints,
    ValidationError,
)
from starlette.exceptions import HTTPException

from engine.game.operations import ActionType, RoomFilter, RoomKind
from engine.ids import ACTION, PLAYER, ROOM, ActionId, PlayerId, RoomId, check


def _check_room_action(action_type: ActionType) -> ActionType:
    if action_type is ActionType.REVOKE:
        raise ValueError("this action does not apply to rooms")
    return action_type


_RoomId = Annotated[RoomId, AfterValidator(partial(check, kind=ROOM))]
_RoomIds = Annotated[list[_RoomId], BeforeValidator(lambda text: text.split())]
_PlayerId = Annotated[PlayerId, AfterValidator(partial(check, kind=PLAYER))]
_ActionId = Annotated[ActionId, AfterValidator(partial(check, kind=ACTION))]
# PostgreSQL rejects text that contains NUL.
_Text = Annotated[str, StringConstraints(strip_whitespace=True, pattern=r"^[^\x00]*$")]
_RoomActionType = Annotated[ActionType, AfterValidator(_check_room_action)]


class RoomsQuery(BaseModel):
    """Query parameters for filtering the room list."""

    search: _Text = ""
    kind: RoomKind = "all"

    @property
    def room_filter(self) -> RoomFilter:
        return RoomFilter(self.search, self.kind)


class RoomQuery(BaseModel):
    """Query parameters for the room detail page."""

    room_id: _RoomId = Field(alias="room")


class HistoryQuery(BaseModel):
    """Query parameters for the history page. Defaults to the latest entries for all rooms."""

    room_id: _RoomId | None = Field(None, alias="room")
    older_than_id: _ActionId | None = Field(None, alias="older_than")


class ActionQuery(RoomsQuery):
    """An action to confirm. Without a room ID, it applies to all rooms matching the filter."""

    action_type: _RoomActionType = Field(alias="verb")
    room_id: _RoomId | None = Field(None, alias="room")
    player_id: _PlayerId | None = Field(None, alias="player")

    @property
    def is_from_room_page(self) -> bool:
        """Whether Cancel leads to the room. Links in the room list carry its filter instead."""
        return self.room_id is not None and "kind" not in self.model_fields_set


class ActionForm(BaseModel):
    """The form submitted to confirm an action.

    ``room_ids`` and ``cutoff_us`` limit the action to the rooms and jobs that the confirmation page
    showed. Blank limit and plan fields leave the current values unchanged.
    """

    action_type: _RoomActionType = Field(alias="verb")
    room_ids: _RoomIds = Field(alias="rooms")
    cutoff_us: Annotated[tuple[int, ...], BeforeValidator(str.split)] = Field((), alias="cutoff")
    player_id: _PlayerId | None = Field(None, alias="player")
    ceiling: _Text = ""
    weight: _Text = ""
    cap: _Text = ""
    player_cap: _Text = ""
    plan: _Text = ""


class ActionResult(BaseModel):
    """What an action did, as query parameters of the page that follows it.

    ``count`` is the number of guesses or, for other actions, of rooms or groups that were changed.
    ``ceiling`` is the lowest one among the rooms whose limits were set, and otherwise 0.
    """

    done: _RoomActionType | None = None
    count: NonNegativeInt = 0
    updates: NonNegativeInt = 0
    ceiling: NonNegativeInt = 0


def parse[M: BaseModel](model: type[M], values: Mapping[str, str]) -> M:
    """Validate query or form values.

    Raises:
        HTTPException: 400 if a value is missing or invalid.
    """
    try:
        return model.model_validate(dict(values))
    except ValidationError as error:
        name = error.errors()[0]["loc"][0]
        raise HTTPException(400, f"The value of “{name}” is missing or invalid.") from None
