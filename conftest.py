"""Fail early with a clear error if the project is not installed."""

from importlib.metadata import distributions

import pytest

if not any(distributions(name="codemojex")):
    raise pytest.UsageError("the project is not installed; run `pip install --no-deps -e .`")
