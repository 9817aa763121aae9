import asyncio

import pytest

from engine.batcher import Batcher


async def test_requests_in_same_loop_iteration_are_batched_with_ordered_results() -> None:
    batches: list[list[int]] = []

    async def double(numbers: list[int]) -> list[int]:
        batches.append(numbers)
        await asyncio.sleep(0)
        return [2 * number for number in numbers]

    batcher = Batcher(double, limit=4)
    assert await asyncio.gather(*(batcher(number) for number in range(6))) == [0, 2, 4, 6, 8, 10]
    assert await batcher(7) == 14
    assert batches == [[0, 1, 2, 3], [4, 5], [7]]


async def test_cancelled_caller_does_not_affect_others() -> None:
    running = asyncio.Event()
    may_end = asyncio.Event()

    async def answer(keys: list[str]) -> list[str]:
        running.set()
        await may_end.wait()
        return keys

    batcher = Batcher(answer, limit=10)
    first, second, third = [asyncio.create_task(batcher(key)) for key in ("a", "b", "c")]
    await asyncio.sleep(0)
    first.cancel()
    await running.wait()
    second.cancel()
    await asyncio.wait([second])
    may_end.set()
    assert await third == "c"
    assert first.cancelled()
    assert second.cancelled()


async def test_error_reaches_every_caller() -> None:
    async def fail(_: list[int]) -> list[int]:
        raise ValueError("no")

    batcher = Batcher(fail, limit=10)
    answers = await asyncio.gather(
        *(batcher(number) for number in range(3)), return_exceptions=True
    )
    assert [type(answer) for answer in answers] == [ValueError] * 3
    with pytest.raises(ValueError, match="no"):
        await batcher(1)
