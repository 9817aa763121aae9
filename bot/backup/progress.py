"""Progress bars, which appear only on a terminal."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import BinaryIO

from rich.console import Console
from rich.progress import Progress


@contextmanager
def read_with_progress(file: Path) -> Iterator[BinaryIO]:
    """Open a file, and show how much of it has been read."""
    progress = Progress(transient=True, disable=not Console().is_terminal)
    with progress, progress.open(file, "rb", description="Reading") as data:
        yield data
