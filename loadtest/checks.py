"""The outcome of one pass criterion or precondition of a run."""

from collections.abc import Iterable
from dataclasses import dataclass
from enum import StrEnum
from typing import Final, NamedTuple


class Status(StrEnum):
    PASS = "pass"  # noqa: S105 - not a password
    FAIL = "fail"
    INCONCLUSIVE = "inconclusive"
    INFO = "info"
    NOT_CHECKED = "not checked"
    NOT_STRESSED = "not stressed"
    TOLERATED = "tolerated"


class Reading(NamedTuple):
    """What a check measured, and the maximum or minimum that it requires. None if there is none."""

    value: float | None = None
    limit: float | None = None
    unit: str | None = None


_NO_READING: Final = Reading()


@dataclass(frozen=True, slots=True)
class Check:
    """The result of one pass criterion or test precondition."""

    name: str
    status: Status
    detail: str
    reading: Reading = _NO_READING

    def describe(self) -> str:
        return f"[{self.status}] {self.name}: {self.detail}"


def find_worst(statuses: Iterable[Status]) -> Status:
    found = set(statuses)
    for status in (Status.FAIL, Status.INCONCLUSIVE):
        if status in found:
            return status
    return Status.PASS


def is_within(latency_ms: float | None, limit_ms: float) -> bool:
    return latency_ms is not None and latency_ms <= limit_ms


def decide(name: str, detail: str, reading: Reading, *, holds: bool) -> Check:
    return Check(name, Status.PASS if holds else Status.FAIL, detail, reading)


def require(name: str, detail: str, reading: Reading, *, holds: bool) -> Check:
    return Check(name, Status.PASS if holds else Status.INCONCLUSIVE, detail, reading)


def all_hold(checks: Iterable[Check]) -> bool:
    return find_worst(check.status for check in checks) is Status.PASS
