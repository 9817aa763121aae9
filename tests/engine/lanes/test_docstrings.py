"""The examples in the `Lanes` and `Worker` docstrings run successfully."""

import ast
import asyncio
import inspect
import re
import textwrap

import pytest
from redis.asyncio import Redis

from engine.lanes import Lanes, Worker
from testbed.waiting import TIMEOUT_S


@pytest.mark.parametrize("documented", [Lanes, Worker])
@pytest.mark.provokes_bug
async def test_docstring_example_runs(documented: type, redis: Redis) -> None:
    (example,) = re.findall(r"::\n(.*?)(?:\n\w|\Z)", inspect.getdoc(documented) or "", re.DOTALL)
    assert "assert " in example
    code = compile(textwrap.dedent(example), "example", "exec", ast.PyCF_ALLOW_TOP_LEVEL_AWAIT)
    async with asyncio.timeout(TIMEOUT_S):
        await eval(code, {"redis": redis})  # noqa: S307 - our own docstring
