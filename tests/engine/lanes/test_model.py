import pytest
from redis.asyncio import Redis

from tests.engine.lanes.soak import Soak


@pytest.mark.parametrize("seed", range(6))
async def test_random_operations_match_the_reference_model(redis: Redis, seed: int) -> None:
    await Soak(redis, seed).run(300)
