"""Installs Valkey for ``make setup``, even if an earlier download has failed."""

import sys

from bot.errors import ProgramError
from bot.runtime.valkey.embedded import VALKEY, provide_server

VALKEY.fallback.unlink(missing_ok=True)
try:
    provide_server()
except ProgramError as error:
    sys.stderr.write(f"codemojex: {error}\n")
