"""Runs Biome, which checks and formats our JavaScript. The first run downloads it.

usage: ``python -m testbed.servers.biome check [--write]``
"""

import os
import sys

from bot.runtime.valkey.programs import InstallError
from testbed.servers.tools import BIOME

if __name__ == "__main__":
    try:
        biome = BIOME.install()
    except InstallError as error:
        sys.exit(f"codemojex: {error}")
    os.execv(biome, [str(biome), *sys.argv[1:]])  # noqa: S606 - our own pinned program
