"""``codemojex up`` with CODEMOJEX_OPERATOR_CHAT."""

import asyncio
from pathlib import Path
from subprocess import Popen

import pytest
from redis import Redis

from bot.runtime.valkey.embedded import find_running_valkey
from testbed.fake_telegram import FakeTelegram, Fault
from testbed.waiting import wait_until
from tests.bot.cli.program import run
from tests.bot.running import RunBot


def create_environment(telegram: FakeTelegram, chat_number: int) -> dict[str, str]:
    return {
        "TELEGRAM_TOKEN": telegram.token,
        "CODEMOJEX_TELEGRAM_API": telegram.url,
        "CODEMOJEX_LOG_LEVEL": "error",
        "CODEMOJEX_OPERATOR_CHAT": str(chat_number),
    }


@pytest.mark.slow
async def test_startup_fails_if_the_operator_never_started_the_bot(
    program_server: Popen[str], telegram: FakeTelegram, tmp_path: Path
) -> None:
    environment = create_environment(telegram, telegram.user("Olga").id)
    done = await run(program_server, tmp_path, environment, "up")
    (line,) = done.error.splitlines()
    assert done.code == 2
    assert "CODEMOJEX_OPERATOR_CHAT" in line
    assert "send /start to @codemojex_bot" in line


@pytest.mark.slow
async def test_embedded_valkey_exit_raises_an_alert_that_resolves_after_restart(
    program_server: Popen[str],
    telegram: FakeTelegram,
    run_bot: RunBot,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    olga = telegram.user("Olga")
    chat = telegram.private(olga)
    home = tmp_path / ".data/telegram"
    environment = create_environment(telegram, chat.id)
    up = asyncio.create_task(run(program_server, tmp_path, environment, "up"))
    await chat.send(olga, "/rules")
    await chat.wait_for("The rules")  # the first poll is too early, because it is part of startup
    with Redis.from_url(str(find_running_valkey(home))) as valkey:
        valkey.shutdown()
    assert (await up).code == 1
    await chat.wait_for("the embedded Valkey exited")
    monkeypatch.setattr("bot.monitoring.notifier.CHECK_S", 0.1)
    async with run_bot(operator_chat=chat.id, data_dir=home):
        await chat.wait_for("Resolved: A process crashed")


async def test_game_runs_although_the_operator_blocked_the_bot(
    telegram: FakeTelegram, run_bot: RunBot
) -> None:
    chat = telegram.private(telegram.user("Olga"))
    telegram.faults.append(Fault("sendChatAction", status=403))
    async with run_bot(operator_chat=chat.id):
        await wait_until(lambda: telegram.calls["getUpdates", 200], "the bot polls")


@pytest.mark.slow
@pytest.mark.parametrize("record", ["in Redis", "on disk"])
async def test_crash_loop_raises_only_one_alert(
    program_server: Popen[str], telegram: FakeTelegram, redis_url: str, tmp_path: Path, record: str
) -> None:
    chat = telegram.private(telegram.user("Olga"))
    environment = create_environment(telegram, chat.id)
    environment["DATABASE_URL"] = "postgresql://bot:hunter2@127.0.0.1:1/game"
    if record == "in Redis":
        environment |= {"REDIS_URL": redis_url, "CODEMOJEX_DATA_DIR": "/dev/null/read-only"}
        environment["CODEMOJEX_REDIS_MAY_LOSE_GUESSES"] = "true"
    else:
        environment["REDIS_URL"] = "redis://127.0.0.1:1"
    telegram.faults.append(Fault("sendMessage", status=502))
    for _ in range(3):
        assert (await run(program_server, tmp_path, environment, "worker")).code == 1
    (alert,) = chat.sent
    assert "failed to start.\nReason: cannot use" in alert.text
    assert "hunter2" not in alert.text
