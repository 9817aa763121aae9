"""Public functions have docstrings, except for a few short ones whose names say everything."""

import ast
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).parents[1]
MAX_UNDOCUMENTED = 60
MAX_UNDOCUMENTED_LINES = 9

Function = ast.FunctionDef | ast.AsyncFunctionDef


def list_undocumented(scope: ast.Module | ast.ClassDef) -> Iterator[Function]:
    """Yield the public functions and methods that have no docstring."""
    for node in scope.body:
        if isinstance(node, ast.ClassDef):
            yield from list_undocumented(node)
        elif isinstance(node, Function):
            is_public = not node.name.startswith("_")
            if is_public and not ast.get_docstring(node):
                yield node


def test_only_a_few_short_public_functions_lack_a_docstring() -> None:
    undocumented = []
    for path in [*ROOT.glob("bot/**/*.py"), *ROOT.glob("engine/**/*.py")]:
        for function in list_undocumented(ast.parse(path.read_bytes())):
            place = f"{path.relative_to(ROOT)}:{function.lineno} {function.name}"
            assert function.end_lineno is not None
            lines = function.end_lineno - function.lineno + 1
            assert lines <= MAX_UNDOCUMENTED_LINES, f"{place}: add a docstring, or make it private"
            undocumented.append(place)
    assert len(undocumented) <= MAX_UNDOCUMENTED, f"add docstrings to some of {undocumented}"
