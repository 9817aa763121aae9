"""Redis reports both outages and bugs in our commands with the generic ERR prefix."""

import pytest
from redis.asyncio import Redis
from redis.exceptions import ResponseError

from engine.service.core.errors import is_bug, log_error
from tests.support.bugs import capture_logs


@pytest.mark.parametrize(
    "reason",
    [
        "max requests limit exceeded. Limit: 500000, Usage: 50000{number}",
        "DB capacity quota exceeded",
        "This database has been suspended. Please renew your subscription",
        "MISCONF Errors writing to the AOF file script: on @user_script:1.",
    ],
)
async def test_refusal_by_a_hosted_redis_is_logged_once_as_an_outage(
    redis: Redis, reason: str
) -> None:
    with capture_logs() as logs:
        for number in range(3):
            reply = f"ERR {reason.format(number=number)}"
            with pytest.raises(ResponseError) as raised:
                await redis.eval("return redis.error_reply(ARGV[1])", 0, reply)
            log_error(raised.value, "bug", "outage")
    (log,) = logs
    assert log["event"] == "outage"
    assert reason.format(number=0) in log["error"]


@pytest.mark.parametrize(
    "command",
    [
        "HGET text field",
        "INCR text",
        "GET",
        "SET a b c",
        "SET a b PX 0",
        "ZADD a b c",
        "NOSUCHCOMMAND",
        "EVAL error() 0",
        "EVAL ( 0",
    ],
)
async def test_faulty_command_is_still_a_bug(redis: Redis, command: str) -> None:
    await redis.set("text", "abc")
    with pytest.raises(ResponseError) as raised:
        await redis.execute_command(*command.split())
    assert is_bug(raised.value)
