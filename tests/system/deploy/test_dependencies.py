"""``pyproject.toml`` declares what the application needs."""

import re
import sys
import tomllib
from importlib.metadata import packages_distributions
from pathlib import Path
from typing import Final

import grimp
import pytest

pytestmark = pytest.mark.slow

_ROOT: Final = Path(__file__).parents[3]
_PACKAGES: Final = ("bot", "engine", "migrations")


def normalize(requirement: str) -> str:
    name = re.split(r"[^\w.-]", requirement)[0]
    return name.lower().replace("_", "-")


def test_every_imported_package_is_a_declared_dependency() -> None:
    project = tomllib.loads((_ROOT / "pyproject.toml").read_text())["project"]
    declared = set(map(normalize, project["dependencies"]))
    graph = grimp.build_graph(*_PACKAGES, include_external_packages=True, cache_dir=None)
    imported = {module.partition(".")[0] for module in graph.modules}
    distributions = packages_distributions()
    for package in imported - {*_PACKAGES, *sys.stdlib_module_names}:
        assert declared & set(map(normalize, distributions[package])), package
