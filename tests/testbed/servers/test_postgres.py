import os
import signal
import subprocess

import pytest
from sqlalchemy import text

from engine.store.database import Database
from testbed.servers.postgres import PostgresServer

pytestmark = pytest.mark.slow


async def test_killed_server_restarts_despite_a_lingering_child_process() -> None:
    with PostgresServer() as server:
        database = Database(server.url("postgres"))
        async with database.reading() as sql:
            pid = (await sql.execute(text("SELECT pg_backend_pid()"))).scalar_one()
            os.kill(pid, signal.SIGSTOP)
            server.kill()
            resume = f"until grep -q 'still in use' {server.log}; do :; done; kill -CONT {pid}"
            with subprocess.Popen(["/bin/sh", "-c", resume]):  # noqa: ASYNC220 - it runs meanwhile
                server.start()
        await database.close()
        assert server.execute("SELECT 1") == "1"
