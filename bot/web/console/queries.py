"""Models for the console's query strings and forms."""

from collections.abc import Mapping
from functools import partial
from typing import Annotated, TypeVar

from pydantic import AfterValidator, BaseModel, BeforeValidator, StringConstraints, ValidationError
from starlette.exceptions import HTTPException

from engine.game.operations import ActionType, RoomFilter, RoomKind
from engine.ids import ACTION, PLAYER, ROOM, ActionId, PlayerId, RoomId, check


def _check_room_action(verb: ActionType) -> ActionType:
    if verb is ActionType.REVOKE:
        raise ValueError("this action does not apply to rooms")
    return verb


_Room = Annotated[RoomId, AfterValidator(partial(check, kind=ROOM))]
_Player = Annotated[PlayerId, AfterValidator(partial(check, kind=PLAYER))]
_Action = Annotated[ActionId, AfterValidator(partial(check, kind=ACTION))]
# PostgreSQL rejects text that contains NUL.
_Text = Annotated[str, StringConstraints(strip_whitespace=True, pattern=r"^[^\x00]*$")]
_RoomActionType = Annotated[ActionType, AfterValidator(_check_room_action)]

M = TypeVar("M", bound=BaseModel)


class RoomsQuery(BaseModel):
    """Query parameters for filtering the room list."""

    search: _Text = ""
    kind: RoomKind = "all"

    @property
    def room_filter(self) -> RoomFilter:
        return RoomFilter(self.search, self.kind)


class RoomQuery(BaseModel):
    """Query parameters for the room detail page."""

    room: _Room


class HistoryQuery(BaseModel):
    """Query parameters for the history page. Defaults to the latest entries for all rooms."""

    room: _Room | None = None
    older_than: _Action | None = None


class ActionQuery(RoomsQuery):
    """An action to confirm. Without a room ID, it applies to all rooms matching the filter."""

    verb: _RoomActionType
    room: _Room | None = None
    player: _Player | None = None


class ActionForm(BaseModel):
    """The form submitted to confirm an action.

    Rooms are listed explicitly because the filter results may have changed since the confirmation
    page was shown. Blank limit and plan fields leave the current values unchanged.
    """

    verb: _RoomActionType
    rooms: Annotated[list[_Room], BeforeValidator(lambda text: text.split())]
    player: _Player | None = None
    ceiling: _Text = ""
    weight: _Text = ""
    cap: _Text = ""
    player_cap: _Text = ""
    plan: _Text = ""


def parse(model: type[M], values: Mapping[str, str]) -> M:
    """Validate query or form values.

    Raises:
        HTTPException: 400 if a value is missing or invalid.
    """
    try:
        return model.model_validate(dict(values))
    except ValidationError as error:
        name = error.errors()[0]["loc"][0]
        raise HTTPException(400, f"The value of “{name}” is missing or wrong.") from None
