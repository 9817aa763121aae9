"""Reads the Grafana dashboard in ``deploy/``, and runs Prometheus's ``promtool``."""

import json
import subprocess
from pathlib import Path
from typing import Final

from testbed.servers.tools import provide_promtool, require

_DEPLOY: Final = Path(__file__).parents[3] / "deploy"
PROMETHEUS: Final = _DEPLOY / "prometheus"
DASHBOARD: Final = json.loads((_DEPLOY / "grafana/codemojex.json").read_text())


def promtool(*arguments: str, folder: Path = PROMETHEUS) -> subprocess.CompletedProcess[str]:
    program = require(provide_promtool())
    return subprocess.run(
        [program, *arguments], cwd=folder, check=False, capture_output=True, text=True
    )
