"""``lanes``: the queue ``cm`` on an empty server, with limits that no test reaches by chance."""

import pytest
from redis.asyncio import Redis

from engine.lanes import Lanes


@pytest.fixture
def lanes(redis: Redis) -> Lanes:
    return Lanes(redis, "cm", job_kind="JOB", ceiling=1_000_000)
