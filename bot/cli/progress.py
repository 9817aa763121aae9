"""Progress bars, which appear only on a terminal."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import BinaryIO

from rich.console import Console
from rich.progress import Progress


def _build_progress() -> Progress:
    return Progress(transient=True, disable=not Console().is_terminal)


@contextmanager
def show_progress(description: str) -> Iterator[Callable[[int, int], None]]:
    """Show a bar, and yield a function that takes the completed and the total amount of work."""
    with _build_progress() as progress:
        task_id = progress.add_task(description, total=None)
        yield lambda completed, total: progress.update(task_id, completed=completed, total=total)


@contextmanager
def read_with_progress(description: str, file: Path) -> Iterator[BinaryIO]:
    """Open a file, and show how much of it has been read."""
    with _build_progress() as progress, progress.open(file, "rb", description=description) as data:
        yield data
