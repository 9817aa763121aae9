"""``codemojex play`` as a person starts it."""

import subprocess
from pathlib import Path

from tests.bot.cli.program import run


async def test_no_other_user_of_the_machine_can_read_the_game(
    program_server: subprocess.Popen[str], tmp_path: Path
) -> None:
    """The database contains the open round's secret code."""
    (tmp_path / "script").write_text("Ana: /newgame\n")
    done = await run(program_server, tmp_path, {}, "play", "--script", "script")
    assert done.code == 0
    files = [tmp_path / ".data", *(tmp_path / ".data").rglob("*")]
    assert tmp_path / ".data" / "codemojex.sqlite" in files
    assert [str(file) for file in files if file.stat().st_mode & 0o077] == []
