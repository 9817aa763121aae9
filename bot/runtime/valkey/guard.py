"""Runs a server and terminates it when the parent process exits, even on SIGKILL.

Usage: ``python guard.py METHOD PARENT COMMAND...``

The script execs COMMAND. With the ``prctl`` method (Linux), the kernel sends it SIGTERM when the
parent dies. With ``stdin`` (other systems), a watcher process sends SIGTERM when stdin closes.

This is a separate script because a multithreaded process cannot safely run Python code between fork
and exec.
"""

import ctypes
import os
import signal
import subprocess
import sys

_PR_SET_PDEATHSIG = 1
_WATCHER = """
import os, signal, sys
sys.stdin.read()
if os.getppid() == int(sys.argv[1]):  # otherwise the server has exited and its PID may be reused
    os.kill(os.getppid(), signal.SIGTERM)
"""


def _exec_with_death_signal(parent: int, command: list[str]) -> None:
    if ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, signal.SIGTERM, 0, 0, 0) != 0:
        sys.exit("prctl(PR_SET_PDEATHSIG) failed")
    # The kernel sends no signal if the parent exited before the prctl() call.
    if os.getppid() == parent:
        os.execv(command[0], command)  # noqa: S606 - intentionally run without a shell


def _exec_with_watcher(command: list[str]) -> None:
    watcher = [sys.executable, "-I", "-S", "-c", _WATCHER, str(os.getpid())]
    subprocess.Popen(watcher)  # noqa: S603 - our own command
    os.execv(command[0], command)  # noqa: S606 - intentionally run without a shell


if __name__ == "__main__":
    method, parent, *command = sys.argv[1:]
    if method == "prctl":
        _exec_with_death_signal(int(parent), command)
    else:
        _exec_with_watcher(command)
