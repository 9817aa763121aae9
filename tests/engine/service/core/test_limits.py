import pytest

from engine.game.model import Limits
from engine.service.core.limits import find_effective_limits


@pytest.mark.parametrize(("default", "expected"), [(10, 30), (50, 96), (96, 96), (500, 96)])
def test_default_ceiling_scales_with_weight_up_to_batch_size(default: int, expected: int) -> None:
    sources = {"room": Limits(weight=3), "default": Limits(weight=1, ceiling=default)}
    assert find_effective_limits(sources)["ceiling"].value == expected
