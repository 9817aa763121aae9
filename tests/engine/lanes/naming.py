"""Builds branded IDs from small numbers."""

from engine.ids import JOB, PLAYER, ROOM, encode


def room(number: int) -> str:
    return ROOM + encode(number)


def player(number: int) -> str:
    return PLAYER + encode(number)


def job(number: int) -> str:
    return JOB + encode(number)
