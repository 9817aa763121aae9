import asyncio

from bot.telegram.inbound.pacer import StartPacer, WaitForTurn


async def test_updates_start_by_weighted_round_robin_among_chats() -> None:
    started: list[str] = []

    async def start(chat: str, wait_for_turn: WaitForTurn) -> None:
        await wait_for_turn()
        started.append(chat)

    pacer = StartPacer()
    async with asyncio.TaskGroup() as tasks:
        for chat, weight, count in [("heavy", 3, 100), ("busy", 1, 100), ("quiet", 1, 1)]:
            wait_for_turn = pacer.build_waiter(weight)
            for _ in range(count):
                tasks.create_task(start(chat, wait_for_turn))
    assert started[:5] == ["heavy", "heavy", "heavy", "busy", "quiet"]
    assert started[5:45].count("heavy") == 30
