"""Who must win a round, judging by the rules alone. It knows no queue."""

import math
from collections import Counter
from collections.abc import Sequence
from typing import Final, NamedTuple

_ROUND_S: Final = 600
_PAUSE_S: Final = {"/pause": math.inf, "/pause 5": 300}
_UNDATED_S: Final = 150
"""A press has no date, so it may be judged as of this much earlier."""


class Event(NamedTuple):
    """An action that has reached the game, ``at_s`` seconds after the round has started."""

    at_s: int
    who: str
    action: str


class _Game:
    def __init__(self) -> None:
        self.deadline_s: float = _ROUND_S
        self.paused_s = 0
        self.resumed_s: float | None = None
        """When the latest pause ends or has ended. ``deadline_s`` doesn't include it yet."""
        self.changed_s = 0
        """When an admin last paused or resumed."""
        self.is_stopped = False
        self.ignored: set[str] = set()

    def is_paused_at(self, at_s: int) -> bool:
        return self.resumed_s is not None and at_s < self.resumed_s

    def find_deadline_s(self) -> float:
        if self.resumed_s is None or self.paused_s >= self.deadline_s:
            return self.deadline_s
        return self.deadline_s + self.resumed_s - self.paused_s

    def is_running_at(self, at_s: int) -> bool:
        is_on_time = at_s <= self.find_deadline_s()
        return is_on_time and not self.is_stopped and not self.is_paused_at(at_s)

    def apply(self, event: Event) -> None:
        at_s, who, action = event
        if who == "Starter" and action == "/endgame" and not self.is_paused_at(at_s):
            self.is_stopped = True
        if who != "Admin":
            return
        if action == "/endgame":
            self.is_stopped = True
        elif action == "/ignore":
            self.ignored.add("Member")
        elif action == "/resume" and self.is_paused_at(at_s):
            self.resumed_s = self.changed_s = at_s
        elif action in _PAUSE_S:
            if not self.is_paused_at(at_s):
                self.deadline_s = self.find_deadline_s()
                self.paused_s = at_s
            self.resumed_s = at_s + _PAUSE_S[action]
            self.changed_s = at_s


def list_possible_winners(events: Sequence[Event], player_cap: int) -> set[str | None]:
    """Return who may win the round. None stands for nobody.

    There is one answer, unless one of these exceptions applies to a code:

    - It was tapped just after the deadline or the end of a pause.
    - Its player is no ordinary one, but may have filled their own lane.
    """
    game = _Game()
    guess_counts = Counter(each.who for each in events if each.action.endswith((" code", " wrong")))
    winners: set[str | None] = set()
    for event in events:
        game.apply(event)
        at_s, who, action = event
        if action.endswith(" code") and who not in game.ignored:
            earliest_s = max(at_s - _UNDATED_S, game.changed_s) if action == "tap code" else at_s
            verdicts = {game.is_running_at(each) for each in range(earliest_s, at_s + 1)}
            if True in verdicts:
                winners.add(who)
            if verdicts == {True} and guess_counts[who] <= player_cap:
                return winners
    return winners | {None}
