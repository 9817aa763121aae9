"""Runs the bot under test locally, with default settings and an empty Redis and database."""

import asyncio
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import psutil

from engine.service.core.queues.limits import DEFAULT_CEILING
from loadtest import variants
from loadtest.specs import RunSpec
from testbed.installation import Installation, choose_public_settings, find_baseline_python


class LocalBot:
    def __init__(self, installation: Installation, spec: RunSpec, log_dir: Path) -> None:
        self.installation = installation
        self.public_url: str | None = None
        self._spec = spec
        self._log_dir = log_dir

    async def start(self, telegram_url: str, token: str) -> None:
        """Start the bot and worker processes, and wait until they are ready."""
        spec = self._spec
        installation = self.installation
        installation.python = find_baseline_python() or installation.python
        if spec.variant != "fair" or spec.slowdown_note:
            installation.program = ["-P", variants.__file__, spec.variant, str(spec.flood.store_ms)]
        settings = {}
        if spec.via == "webhook" or spec.scenario == "miniapp":
            settings = choose_public_settings(spec.via)
            self.public_url = settings["CODEMOJEX_PUBLIC_URL"]
        # Always set the ceiling, because CODEMOJEX_BASELINE may have another default.
        settings["CODEMOJEX_ROOM_CEILING"] = str(spec.ceiling or DEFAULT_CEILING)
        settings[variants.CPU_MS_VARIABLE] = str(spec.flood.cpu_ms)
        await asyncio.to_thread(installation.configure, telegram_url, token, **settings)
        if spec.setup == "up":
            await installation.start("up")
            return
        await installation.start("bot")
        for number in range(spec.worker_count):
            await installation.start(f"worker-{number + 1}")

    def read_memory_mb(self) -> int:
        """Return the total resident memory of the bot and worker processes."""
        return sum(process.memory_info().rss for process in self._list_running()) // 1_000_000

    def read_cpu_s(self) -> float:
        """Return the total CPU time of the bot and worker processes."""
        times = [process.cpu_times() for process in self._list_running()]
        return sum(each.user + each.system for each in times)

    def _list_running(self) -> list[psutil.Process]:
        processes = list(self.installation.processes.values())
        return [psutil.Process(process.pid) for process in processes if process.poll() is None]

    def describe_exits(self) -> list[str]:
        """Name each bot or worker process that has exited, and its log."""
        return [
            f"{name} exited with code {process.returncode}, see {self._log_dir / name}.log"
            for name, process in self.installation.processes.items()
            if process.poll() is not None
        ]

    def kill(self) -> None:
        for name in list(self.installation.processes):
            self.installation.kill(name)


@contextmanager
def open_local_bot(spec: RunSpec, log_dir: Path) -> Iterator[LocalBot]:
    """Start Redis and the database. On exit, delete their data and copy logs to ``log_dir``."""
    with tempfile.TemporaryDirectory(prefix="codemojex-flood-") as home, ExitStack() as servers:
        installation = Installation(Path(home))
        if spec.setup == "up":
            servers.enter_context(installation.valkey)
            installation.database_url = f"sqlite:///{home}/codemojex.sqlite"
        else:
            servers.enter_context(installation)
        local_bot = LocalBot(installation, spec, log_dir)
        try:
            yield local_bot
        finally:
            local_bot.kill()
            log_dir.mkdir(exist_ok=True)
            for log in Path(home).glob("*.log"):
                shutil.copy(log, log_dir)
