"""Corrupt Valkey files are repaired automatically, or the error suggests a working command."""

import re
import shlex
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Final, cast

import pytest
from redis import Redis

from bot.errors import ProgramError
from bot.runtime.valkey import EmbeddedValkey
from bot.runtime.valkey.aof import COPY, FOLDER
from bot.runtime.valkey.embedded import provide_server
from tests.support.bugs import capture_logs

Damage = Callable[[bytes], bytes] | None
"""Changes the content of a file. None deletes the file."""

BASE: Final = "appendonly.aof.1.base.rdb"
INCREMENT: Final = "appendonly.aof.1.incr.aof"
MANIFEST: Final = "appendonly.aof.manifest"
ZEROS: Final = bytes(300)
HALF_COMMAND: Final = b"*3\r\n$3\r\nSET\r\n$1\r\nx\r\n$9\r\nhal"
HALF_TRANSACTION: Final = b"*1\r\n$5\r\nMULTI\r\n*2\r\n$3\r\nDEL\r\n$5\r\nfirst\r\n"
ALL_KEYS: Final = {b"first", b"second", b"third"}


@pytest.fixture(scope="module")
def intact(tmp_path_factory: pytest.TempPathFactory) -> Path:
    data_dir = tmp_path_factory.mktemp("intact")
    with EmbeddedValkey(data_dir) as server, Redis.from_url(server.url) as client:
        for key in sorted(ALL_KEYS):
            client.set(key, ZEROS)  # a value may end with zeros, too
    return data_dir


@pytest.fixture
def data_dir(intact: Path, tmp_path: Path) -> Path:
    return shutil.copytree(intact, tmp_path / "Ana's data")


def apply(damage: Damage, file: Path) -> None:
    if damage is None:
        file.unlink()
    else:
        file.write_bytes(damage(file.read_bytes()))


def read_files(folder: Path) -> dict[str, bytes]:
    return {file.name: file.read_bytes() for file in folder.iterdir()}


def start_and_read_keys(data_dir: Path) -> set[bytes]:
    with EmbeddedValkey(data_dir) as server, Redis.from_url(server.url) as client:
        return set(cast("list[bytes]", client.keys()))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "damage"),
    [
        (INCREMENT, lambda content: content + ZEROS),
        (INCREMENT, lambda content: content + HALF_COMMAND + ZEROS),
        (INCREMENT, lambda content: content + HALF_TRANSACTION + ZEROS),
        (INCREMENT, lambda content: content + HALF_TRANSACTION),
        (MANIFEST, None),
        (MANIFEST, lambda _: ZEROS),
        (MANIFEST, lambda content: content.splitlines(keepends=True)[0]),
    ],
)
def test_repair_preserves_all_writes_and_backs_up_corrupt_files(
    data_dir: Path, name: str, damage: Damage
) -> None:
    apply(damage, data_dir / FOLDER / name)
    damaged = read_files(data_dir / FOLDER)
    with capture_logs() as logs:
        assert start_and_read_keys(data_dir) == ALL_KEYS
        assert start_and_read_keys(data_dir) == ALL_KEYS
    assert [log["copy"] for log in logs] == [str(data_dir / COPY)]
    assert read_files(data_dir / COPY) == damaged


@pytest.mark.parametrize(
    ("name", "damage", "kept"),
    [
        (INCREMENT, lambda content: content + b"garbage\n", ALL_KEYS),
        (INCREMENT, lambda content: content.replace(b"$6\r\nsecond", bytes(10)), {b"first"}),
        (INCREMENT, lambda content: content.replace(b"SET", b"S?T"), set()),
        (INCREMENT, None, set()),
        (BASE, lambda content: content[:20] + ZEROS, set()),
        (BASE, lambda content: content[:20], set()),
        (BASE, lambda _: ZEROS, set()),
        (BASE, lambda _: b"", set()),
        (BASE, None, set()),
        (MANIFEST, lambda content: content + b"garbage\n", set()),
    ],
)
@pytest.mark.slow
def test_suggested_repair_command_works_and_warns_about_data_loss(
    data_dir: Path, name: str, damage: Damage, kept: set[bytes]
) -> None:
    apply(damage, data_dir / FOLDER / name)
    damaged = read_files(data_dir / FOLDER)
    with pytest.raises(ProgramError, match=r"discards .*unscored guesses") as refused:
        start_and_read_keys(data_dir)
    assert read_files(data_dir / FOLDER) == read_files(data_dir / COPY) == damaged
    (command,) = re.findall("`(.+?)`", str(refused.value))
    subprocess.run(shlex.split(command), input=b"y\n", capture_output=True, check=True)
    assert start_and_read_keys(data_dir) == kept


def test_trailing_zeros_are_trimmed_after_power_loss_during_aof_rewrite(data_dir: Path) -> None:
    """A rewrite begins a second incremental file. The numbers must not be compared as text."""
    folder = data_dir / FOLDER
    older = (folder / INCREMENT).rename(folder / "appendonly.aof.9.incr.aof")
    newer = folder / "appendonly.aof.10.incr.aof"
    newer.write_bytes(b"*3\r\n$3\r\nSET\r\n$6\r\nfourth\r\n$1\r\nx\r\n" + ZEROS)
    (folder / MANIFEST).write_text(
        f"file {BASE} seq 1 type b\n"
        f"file {older.name} seq 9 type i\n"
        f"file {newer.name} seq 10 type i\n"
    )
    assert start_and_read_keys(data_dir) == ALL_KEYS | {b"fourth"}


@pytest.mark.slow
@pytest.mark.parametrize("missing_bytes", [1, 7, 14, 15, 20, 38, 39, 50])
def test_torn_transaction_is_never_replayed(data_dir: Path, missing_bytes: int) -> None:
    torn = (HALF_TRANSACTION + b"*1\r\n$4\r\nEXEC\r\n")[:-missing_bytes]
    apply(lambda content: content + torn, data_dir / FOLDER / INCREMENT)
    with EmbeddedValkey(data_dir) as server, Redis.from_url(server.url) as client:
        client.set("fourth", 1)
        client.pipeline().set("fifth", 1).set("sixth", 1).execute()
    assert start_and_read_keys(data_dir) == ALL_KEYS | {b"fourth", b"fifth", b"sixth"}


def test_startup_fails_if_manifest_is_lost_during_aof_rewrite(data_dir: Path) -> None:
    (data_dir / FOLDER / "appendonly.aof.2.incr.aof").touch()
    (data_dir / FOLDER / MANIFEST).unlink()
    with pytest.raises(ProgramError, match="discards all"):
        start_and_read_keys(data_dir)


@pytest.mark.parametrize("signature", [b"REDIS9999", b"VALKEY999"])
def test_files_from_newer_server_version_are_not_reported_as_corrupt(
    data_dir: Path, signature: bytes
) -> None:
    apply(lambda content: signature + content[9:], data_dir / FOLDER / BASE)
    with pytest.raises(ProgramError, match="did not start"):
        start_and_read_keys(data_dir)


@pytest.mark.parametrize("content", [b"", ZEROS])
def test_server_starts_despite_small_files_left_by_power_loss(
    data_dir: Path, monkeypatch: pytest.MonkeyPatch, content: bytes
) -> None:
    monkeypatch.setenv("PATH", str(provide_server().parent))
    for name in ("lock", "server-path", "temp-rewriteaof-7.aof", "temp-7.rdb"):
        (data_dir / name).write_bytes(content)
    assert start_and_read_keys(data_dir) == ALL_KEYS
    assert not list(data_dir.glob("temp-*"))
