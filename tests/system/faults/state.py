"""Snapshots of SQL, Redis and the chats after a run, with IDs and timestamps removed."""

import re
from collections import Counter
from dataclasses import dataclass
from typing import Any, Final

from testbed.fake_telegram.chats import Chat, Press
from testbed.rounds import live_boards
from tests.system.faults.stage import Stage

_VARYING_COLUMN: Final = re.compile(r".*(_ms|seq|_hash|thread_id)|request_id")
_SCRATCH_KEYS: Final = (b":wake", b":held", b":tried", b":updates:last")
"""Keys to ignore: wake-ups, possibly expired holds, the write check and the stream position."""
_OWN_ANSWER: Final = re.compile(r"<.*> saw .*, best so far'")
"""If a board is delayed, a score that it would have shown is sent as a separate message."""
_FIRST_SOLVER: Final = re.compile(r"<supergroup .*> saw .*(One of you cracked|1 guess: [^,]*$)")
"""After a fault, the daily results card may be stale until the next player solves the puzzle."""
_BRANDED_ID: Final = re.compile(r"\b([A-Z]{3})[0-9A-Za-z]{11}\b")
_LONG_NUMBER: Final = re.compile(r"-?\d{8,}")
_TIME: Final = re.compile(r"\d+:\d\d|(\s?\d+\s(h|min|s|hours?|minutes?|seconds?)\b)+")


@dataclass(frozen=True, slots=True)
class State:
    """A state snapshot. ``toasts`` has the toast for each button press, or an empty string."""

    lines: Counter[str]
    toasts: list[str]

    def list_differences(self, clean: State) -> list[str]:
        """List the differences from a fault-free run. Missing toasts are tolerated."""
        missing = (clean.lines - self.lines).elements()
        differences = [f"missing: {line}" for line in missing if not _FIRST_SOLVER.match(line)]
        surplus = (self.lines - clean.lines).elements()
        differences += [
            f"unexpected: {line}" for line in surplus if not _OWN_ANSWER.fullmatch(line)
        ]
        for toast, expected in zip(self.toasts, clean.toasts, strict=True):
            if toast not in {"", expected}:
                differences.append(f"got toast {toast!r} instead of {expected!r}")
        return differences


async def read_state(stage: Stage) -> State:
    tables = await stage.read_tables()
    chats = stage.telegram.chats.values()
    lines = [f"answer {answer}" for answer in stage.answers]
    lines += _describe_redis(stage)
    for name, rows in tables.items():
        lines += [f"SQL {name} {_describe_row(stage, row)}" for row in rows]
    for chat in chats:
        lines += _describe_chat(chat)
    names = {str(chat.id): f"<{chat.kind} {chat.title}>" for chat in chats}
    names |= {row["id"]: f"<{row['name']}>" for row in tables["players"]}
    toasts = [_mask(_read_toast(press), names) for press in stage.telegram.presses.values()]
    return State(Counter(_mask(line, names) for line in lines), toasts)


def _read_toast(press: Press) -> str:
    return press.answer.result() if press.answer.done() else ""


def _mask(text: str, names: dict[str, str]) -> str:
    for id_, name in names.items():
        text = text.replace(id_, name)
    text = _BRANDED_ID.sub(r"\1", text)
    return _TIME.sub("TIME", _LONG_NUMBER.sub("#", text))


def _describe_row(stage: Stage, row: dict[str, Any]) -> str:
    values = {}
    for column, value in row.items():
        if column == "total_paused_ms":  # it is 0 unless time was skipped during a pause
            continue
        if _VARYING_COLUMN.fullmatch(column):
            values[column] = value and "set"
        elif column == "keyboard":  # each player's daily has its own order
            values[column] = sorted(value.split())
        elif column == "board_message_id" and value:
            chats = stage.telegram.chats.values()
            values[column] = any(
                value in chat.messages and not chat.messages[value].is_deleted for chat in chats
            )
        else:
            values[column] = value
    return " ".join(f"{column}={value}" for column, value in values.items() if value is not None)


def _describe_redis(stage: Stage) -> list[str]:
    """Describe the keys that never expire, such as pauses, limits and dead letters."""
    redis: Any = stage.servers.redis
    lines = []
    for key in set(redis.keys()) - stage.lasting_keys:
        if redis.ttl(key) != -1 or key.endswith(_SCRATCH_KEYS):
            continue
        members: list[object]
        match redis.type(key):
            case b"hash":
                members = list(redis.hgetall(key).items())
            case b"set":
                members = list(redis.smembers(key))
            case b"zset":
                members = redis.zrange(key, 0, -1, withscores=True)
            case b"list":
                members = redis.lrange(key, 0, -1)
            case _:
                members = [redis.get(key)]
        lines += [f"Redis {key.decode()} {member}" for member in members]
    return lines


def _describe_chat(chat: Chat) -> list[str]:
    """Describe the lines, buttons, duplicate lines and boards shown in a chat.

    Whole messages can't be compared, because queued replies may be merged with each other or with a
    board.
    """
    seen: set[str] = set()
    for sent in chat.sent:
        seen.update(_split_lines(sent.text.replace("👑", " ")))  # the crown may be an edit late
        seen.update(sent.labels)
    shown: Counter[str] = Counter()
    for message in chat.messages.values():
        if message.sender is chat.telegram.bot and not message.is_deleted:
            shown.update(_split_lines(message.text))
    lines = [f"saw {line!r}" for line in seen]
    lines += [f"shows {line!r} {count} times" for line, count in shown.items() if count > 1]
    lines += [f"shows the board {_split_lines(board.text)[0]!r}" for board in live_boards(chat)]
    return [f"{chat.id} {line}" for line in lines]


def _split_lines(text: str) -> list[str]:
    return [_TIME.sub("TIME", line) for line in text.splitlines() if line]
