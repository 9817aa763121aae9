"""Shared helpers live in helper modules, and shared fixtures in conftest files or plugins."""

import ast
from collections.abc import Iterator
from pathlib import Path

import pytest

TESTS = Path(__file__).parent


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
