"""Rules on dependencies that the import contracts can't express."""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

TESTS = Path(__file__).parent
BOT = TESTS.parent / "bot"


def list_imports(path: Path) -> Iterator[str]:
    """Yield the dotted name of everything that a file imports."""
    for node in ast.walk(ast.parse(path.read_text())):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            yield from (f"{node.module}.{alias.name}" for alias in node.names)


@pytest.mark.slow
def test_no_module_imports_a_test_module_or_a_conftest_file() -> None:
    for path in TESTS.rglob("*.py"):
        for name in list_imports(path):
            assert ".test_" not in name, f"{path}: move {name} to a helper module"
            assert ".conftest" not in name, f"{path}: move {name} to a helper module or a plugin"


def test_bot_opens_database_connections_only_for_startup_and_backups() -> None:
    """``services.database`` hands out connections without any import."""
    opens_connection = re.compile(r"database\.(reading|transaction)\(")
    paths = [path for path in BOT.rglob("*.py") if opens_connection.search(path.read_text())]
    assert {path.relative_to(BOT).parts[0] for path in paths} == {"backup", "runtime"}, paths
