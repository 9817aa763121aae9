"""Options shared by several commands."""

from pathlib import Path
from typing import Annotated

import typer

DataDir = Annotated[Path | None, typer.Option(help="Where the embedded servers keep their data.")]
