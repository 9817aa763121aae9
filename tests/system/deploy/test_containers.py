"""The Compose file, image, example settings and settings reference match the code."""

import asyncio
import re
import shlex
import subprocess
import sys
from pathlib import Path
from typing import Any, Final

import pytest
import yaml
from dotenv import dotenv_values
from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from bot.runtime.deletions import find_log
from bot.runtime.valkey import EmbeddedValkey
from bot.runtime.valkey.embedded import VALKEY
from bot.settings import Settings, load_settings
from bot.settings.model import PREFIX
from bot.web.server import serve

pytestmark = pytest.mark.slow


ROOT: Final = Path(__file__).parents[3]
SERVICES: Final[dict[str, dict[str, Any]]] = yaml.safe_load(
    (ROOT / "docker-compose.yml").read_text()
)["services"]
DEFAULTS: Final = {
    str(field.validation_alias or PREFIX + name.upper()): (
        None if field.default_factory else field.default
    )
    for name, field in Settings.model_fields.items()
}


def test_compose_file_is_valid() -> None:
    command = [sys.executable, "-m", "check_jsonschema", "--builtin-schema", "vendor.compose-spec"]
    done = subprocess.run(
        [*command, ROOT / "docker-compose.yml", ROOT / "demo/compose.yml"],
        check=False,
        capture_output=True,
        text=True,
    )
    assert done.returncode == 0, done.stdout + done.stderr


def test_bots_and_workers_start_after_servers_are_healthy_and_migrated() -> None:
    for name in ("bot", "worker"):
        assert {other: how["condition"] for other, how in SERVICES[name]["depends_on"].items()} == {
            "migrate": "service_completed_successfully",
            "postgres": "service_healthy",
            "valkey": "service_healthy",
        }
    assert all("healthcheck" in SERVICES[name] for name in ("bot", "worker", "valkey", "postgres"))


@pytest.mark.parametrize("failing_path", ["/health/live", "/health/ready", None])
async def test_health_check_fails_if_either_probe_fails(failing_path: str | None) -> None:
    async def respond(scope: Scope, receive: Receive, send: Send) -> None:
        await Response(status_code=503 if scope["path"] == failing_path else 200)(
            scope, receive, send
        )

    async with serve("127.0.0.1:0", respond) as port:
        program = SERVICES["bot"]["healthcheck"]["test"][-1].replace("8080", str(port))
        check = await asyncio.create_subprocess_exec(sys.executable, "-c", program)
        assert await check.wait() == (1 if failing_path else 0)


def test_deletion_log_is_on_a_volume_that_the_image_prepares_and_a_restore_keeps() -> None:
    for name in ("bot", "worker"):
        folder = SERVICES[name]["environment"]["CODEMOJEX_DATA_DIR"]
        assert f"deletions:{folder}" in SERVICES[name]["volumes"]
        log = find_log(load_settings(Path(folder)).for_up())
        assert f"/dev/null {log}\n" in (ROOT / "deploy/Dockerfile").read_text()
    assert "codemojex_deletions" not in (ROOT / "docs/backups.md").read_text()


def test_only_https_profile_exposes_public_ports() -> None:
    for service in SERVICES.values():
        for port in service.get("ports", ()):
            assert port.startswith("127.0.0.1:") or service["profiles"] == ["https"]


def test_grafana_default_admin_account_is_disabled() -> None:
    settings = SERVICES["grafana"]["environment"]
    assert settings["GF_SECURITY_DISABLE_INITIAL_ADMIN_CREATION"] == "true"
    # The volume of an older installation still has that admin.
    assert settings["GF_AUTH_DISABLE_LOGIN_FORM"] == "true"
    assert settings["GF_AUTH_BASIC_ENABLED"] == "false"


def test_load_test_has_its_own_data_and_talks_only_to_the_simulator() -> None:
    settings = dotenv_values(ROOT / "loadtest/compose.env")
    command = SERVICES["loadtest"]["entrypoint"]
    assert settings["CODEMOJEX_TELEGRAM_API"] == f"http://{command[command.index('--listen') + 1]}"
    assert settings["TELEGRAM_TOKEN"] == settings["LOADTEST_TOKEN"]
    assert settings["COMPOSE_PROJECT_NAME"] != "codemojex"


def test_demo_needs_no_settings_and_runs_the_same_servers_on_loopback() -> None:
    text = (ROOT / "demo/compose.yml").read_text()
    demo = yaml.safe_load(text)["services"]
    assert "$" not in text
    assert "TELEGRAM_TOKEN" not in demo["bot"]["environment"], "other sites would know it"
    for server in ("valkey", "postgres"):
        assert demo[server]["image"] == SERVICES[server]["image"]
    for service in demo.values():
        assert all(port.startswith("127.0.0.1:") for port in service.get("ports", ()))


def test_mounted_files_exist() -> None:
    """Docker mounts an empty directory instead of a missing file."""
    sources = re.findall(r"\./([^:\s]+):/", (ROOT / "docker-compose.yml").read_text())
    assert sources
    assert [source for source in sources if not (ROOT / source).exists()] == []


def test_valkey_is_as_durable_as_the_embedded_server(tmp_path: Path) -> None:
    words = SERVICES["valkey"]["command"][1:]
    options = {
        name.removeprefix("--"): value for name, value in zip(words[::2], words[1::2], strict=True)
    }
    assert options.pop("maxmemory"), "without a limit the kernel kills it instead"
    assert options == {
        "appendonly": "yes",
        "appendfsync": "always",
        "save": "",
        "maxmemory-policy": "noeviction",
    }
    assert options.items() <= EmbeddedValkey(tmp_path)._options.items()
    # conda-forge publishes patch releases later than the official image.
    tag = SERVICES["valkey"]["image"].partition(":")[2]
    major, minor, _patch = tag.split(".")
    assert f"/valkey-server-{major}.{minor}." in VALKEY.lock.read_text()


def test_env_example_has_only_known_settings_and_no_secrets() -> None:
    example = dict(
        re.findall(r"^#?([A-Z_]+)=(.*)$", (ROOT / ".env.example").read_text(), re.MULTILINE)
    )
    assert set(example) <= {"POSTGRES_PASSWORD", "COMPOSE_PROFILES", *DEFAULTS}
    assert set(example.values()) == {""}


def test_docs_list_every_setting_with_its_default() -> None:
    rows = re.findall(
        r"^\| `([A-Z_]+)` \| (.*?) *\|", (ROOT / "docs/configuration.md").read_text(), re.MULTILINE
    )
    assert [name for name, _ in rows if name not in DEFAULTS] == []
    assert {name: default.strip("`") for name, default in rows if DEFAULTS[name] is not None} == {
        name: str(default).lower() for name, default in DEFAULTS.items() if default is not None
    }
    assert {name for name, _ in rows} == set(DEFAULTS)


def test_image_sources_exist_in_the_build_context() -> None:
    dockerfile = (ROOT / "deploy/Dockerfile").read_text()
    copied = {
        source
        for line in re.findall(r"^COPY (?!--from)(.*)$", dockerfile, re.MULTILINE)
        for source in shlex.split(line)[:-1]
    }
    ignored = (ROOT / ".dockerignore").read_text().splitlines()
    assert copied == {line[1:] for line in ignored if line.startswith("!")}
    assert all((ROOT / source).exists() for source in copied)
