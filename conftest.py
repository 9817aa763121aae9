"""Fail early with a clear error if the project is not installed, and speed up the imports."""

import gc
from importlib.metadata import distributions

import pytest

if not any(distributions(name="codemojex")):
    raise pytest.UsageError("the project is not installed; run `pip install --no-deps -e .`")

gc.set_threshold(50_000)  # before tests/conftest.py imports the application
