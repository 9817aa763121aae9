"""Explains a missing installation, before the fixtures in ``tests`` fail to import the project."""

from importlib.metadata import distributions

import pytest

if not any(distributions(name="codemojex")):
    raise pytest.UsageError("the project is not installed; run `pip install --no-deps -e .`")
