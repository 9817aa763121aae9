"""The project logo, as a file path and as a data URL."""

import base64
from pathlib import Path
from typing import Final

LOGO_FILE: Final = Path(__file__).with_suffix(".svg")
LOGO_URL: Final = f"data:image/svg+xml;base64,{base64.b64encode(LOGO_FILE.read_bytes()).decode()}"
"""A data URL needs no route, so it works behind a path prefix and in a saved report."""
