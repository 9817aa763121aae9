"""Unpacks Debian's packages into a folder. Needs apt, but no root, and installs nothing."""

import platform
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from html import escape
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from bot.runtime.valkey.programs import InstallError, run_installer

CHROMIUM_PACKAGES: Final = (
    "chromium-headless-shell",
    "chromium-common",
    "libatomic1",  # for Playwright's Node.js
)
FONT_PACKAGES: Final = (
    "fonts-dejavu-core",
    "fonts-noto-color-emoji",
    "fonts-noto-ui-core",  # the Arabic font on Android
    "fonts-roboto-unhinted",  # the font of Telegram Web and Android
)
HOSTING_PACKAGES: Final = ("caddy", "microsocks", "nginx", "pgbouncer")
_WITH_DEPENDENCIES: Final = ("install", "--download-only", "--reinstall", "--no-install-recommends")
_FONTS: Final = """<fontconfig>
  <dir>{folder}/usr/share/fonts</dir>
  <cachedir>{folder}/font-cache</cachedir>
  <alias><family>sans-serif</family><prefer><family>DejaVu Sans</family></prefer></alias>
  <alias><family>system-ui</family><prefer><family>DejaVu Sans</family></prefer></alias>
  <alias><family>monospace</family><prefer><family>DejaVu Sans Mono</family></prefer></alias>
</fontconfig>
"""


def unpack_chromium(folder: Path) -> None:
    """Unpack Chromium with the libraries that this machine lacks."""
    with _unpack_downloads(folder) as cache:
        _run_apt(cache, *_WITH_DEPENDENCIES, *CHROMIUM_PACKAGES)


def unpack_fonts(folder: Path) -> None:
    """Unpack the fonts for browser tests, and write a ``fonts.conf`` that hides all others."""
    with _unpack_downloads(folder) as cache:
        _run_apt(cache, "download", *FONT_PACKAGES)
    (folder / "fonts.conf").write_text(_FONTS.format(folder=escape(str(folder))))


def make_library_path(folder: Path) -> str:
    lib = f"lib/{platform.machine()}-linux-gnu"
    return f"{folder}/usr/{lib}:{folder}/{lib}:{folder}/usr/{lib}/pulseaudio"


def unpack_hosting_programs(folder: Path) -> None:
    with _unpack_downloads(folder) as cache:
        _run_apt(cache, *_WITH_DEPENDENCIES, *HOSTING_PACKAGES)


def unpack_promtool(folder: Path) -> None:
    with _unpack_downloads(folder) as cache:
        try:
            _run_apt(cache, "download", "promtool")
        except InstallError:  # Before Debian 13, promtool has no package of its own.
            _run_apt(cache, "download", "prometheus")


@contextmanager
def _unpack_downloads(folder: Path) -> Iterator[Path]:
    """Yield a private cache for apt, then unpack the packages that were downloaded into it."""
    if shutil.which("apt-get") is None:
        raise InstallError("this system has no apt")
    with TemporaryDirectory() as name:
        cache = Path(name)
        (cache / "lists/partial").mkdir(parents=True)
        (cache / "archives/partial").mkdir(parents=True)
        _run_apt(cache, "update", "--error-on=any")
        yield cache
        for package in cache.rglob("*.deb"):
            run_installer("dpkg-deb", "--extract", package, folder, cwd=folder)


def _run_apt(cache: Path, *arguments: str) -> None:
    options = [
        f"--option=Dir::State::Lists={cache}/lists",
        f"--option=Dir::Cache={cache}",
        "--option=Debug::NoLocking=1",
        "--option=Acquire::Languages=none",
    ]
    run_installer("apt-get", "-qq", *options, *arguments, cwd=cache)
