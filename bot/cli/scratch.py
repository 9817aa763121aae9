"""The temporary directory in which a backup is assembled or extracted."""

import fcntl
import os
import shutil
import signal
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from rich.console import Console

from bot.errors import ProgramError


@contextmanager
def make_scratch_folder(parent: Path) -> Iterator[Path]:
    """Yield an empty directory inside ``parent``, once no other process is using it.

    We avoid /tmp because it is often memory-backed. The directory holds personal data that
    /deleteme cannot remove, so its name is fixed, and the next command cleans up after a crash.

    Raises:
        ProgramError: If ``parent`` is missing or not writable.
    """
    folder = parent / f".codemojex-scratch-{os.getuid()}"
    with ExitStack() as stack:
        handler = signal.signal(signal.SIGTERM, signal.default_int_handler)  # exit as on Ctrl-C
        stack.callback(signal.signal, signal.SIGTERM, handler)
        try:
            descriptor = os.open(parent, os.O_RDONLY)
            stack.callback(os.close, descriptor)
            with Console().status(f"Waiting for another backup or restore in {parent}"):
                fcntl.flock(descriptor, fcntl.LOCK_EX)
            shutil.rmtree(folder, ignore_errors=True)
            folder.mkdir(mode=0o700)
        except OSError as error:
            raise ProgramError(
                f"cannot write to {parent.absolute()} ({error.strerror}); check that the "
                "directory exists, has free space and is writable by this user"
            ) from None
        stack.callback(shutil.rmtree, folder, ignore_errors=True)
        yield folder
        os.fsync(descriptor)  # makes a file that was moved into `parent` survive a power failure
