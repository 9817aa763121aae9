"""Managed Valkey: TLS, ACL users, renamed commands and restricted INFO output."""

import re
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from pydantic import SecretStr
from redis.asyncio import Redis

from bot.cli.doctor.primaries import check_primaries
from bot.cli.doctor.report import Report
from bot.composition.services import open_services
from bot.errors import ProgramError
from bot.runtime.durability import check_persistence, check_replicas
from bot.runtime.redis_server import open_redis
from bot.runtime.valkey import EmbeddedValkey
from bot.settings import load_settings
from engine import redis_keys
from engine.service.workers.maintenance import Maintenance
from testbed.fake_telegram import Chat, User
from testbed.ports import reserve_port
from testbed.rounds import start_round
from testbed.servers.hosting import Certificate
from tests.bot.running import RunBot

pytestmark = pytest.mark.slow


AddUser = Callable[[str], Awaitable[str]]
RULES = "+@all -@dangerous +info +config|get +bgrewriteaof ~* &*"


@pytest.fixture
async def add_user(redis: Redis, redis_server: EmbeddedValkey) -> AsyncIterator[AddUser]:
    """Create a user with some ACL rules, and return its URL."""

    async def add(rules: str) -> str:
        await redis.execute_command("ACL SETUSER bot on >hunter2", *rules.split())
        return redis_server.url.replace("://", "://bot:hunter2@")

    yield add
    await redis.acl_deluser("bot")


@pytest.fixture
async def redis_url(add_user: AddUser) -> str:
    """Make ``run_bot`` connect with the minimal documented ACL permissions."""
    return await add_user("+@all -@dangerous +info -client ~emq:* ~*codemojex* &*codemojex*")


@pytest.fixture(scope="module")
def tls_url(tmp_path_factory: pytest.TempPathFactory, certificate: Certificate) -> Iterator[str]:
    port = reserve_port()
    options = {
        "bind": "127.0.0.1",
        "tls-port": str(port),
        "tls-cert-file": str(certificate.file),
        "tls-key-file": str(certificate.key),
        "tls-auth-clients": "no",
    }
    with EmbeddedValkey(tmp_path_factory.mktemp("tls"), options=options):
        yield f"rediss://localhost:{port}"


async def start(url: str) -> None:
    async with open_redis(url):
        pass


async def test_round_can_be_played_with_restricted_acl_user(
    run_bot: RunBot, redis: Redis, group: Chat, ana: User
) -> None:
    await redis.acl_log_reset()
    async with run_bot() as bot:
        right, _ = await start_round(bot, group, ana)
        await group.send(ana, right)
        await group.wait_for("cracked it!")
    denials: Any = await redis.acl_log()
    # redis-py tries CLIENT by itself, and ignores the rejection.
    assert [denial for denial in denials if "client|" not in str(denial["object"])] == []


@pytest.mark.parametrize(
    "missing",
    [
        "-info",
        "-@scripting",
        "-time",
        "resetchannels",
        "resetkeys ~{codemojex}:* ~codemojex:*",
        "resetkeys ~emq:* ~{codemojex}:*",
    ],
)
async def test_missing_permission_error_lists_required_acl_rules(
    add_user: AddUser, missing: str
) -> None:
    url = await add_user(f"{RULES} {missing}")
    with pytest.raises(ProgramError, match=f"REDIS_URL lacks a permission.*{re.escape(RULES)}"):
        await start(url)


async def test_error_identifies_renamed_redis_command(tmp_path: Path) -> None:
    with (
        EmbeddedValkey(tmp_path, options={"rename-command INFO": "HIDDEN"}) as server,
        pytest.raises(ProgramError, match=r"REDIS_URL does not support a required command.*'INFO'"),
    ):
        await start(server.url)


@pytest.mark.parametrize("option", ["ssl_ca_certs={file}", "ssl_cert_reqs=none"])
async def test_private_certificate_is_rejected_until_the_suggested_option_is_set(
    tls_url: str, certificate: Certificate, option: str
) -> None:
    with pytest.raises(ProgramError, match=option.partition("=")[0]):
        await start(tls_url)
    await start(f"{tls_url}?{option.format(file=certificate.file)}")


async def test_valkey_scheme_is_accepted(tls_url: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("REDIS_URL", tls_url.replace("rediss", "valkeys"))
    url = load_settings().redis_url
    assert url is not None
    assert url.get_secret_value() == tls_url


async def test_limits_are_restored_periodically_if_server_info_is_empty(
    redis_url: str,
    migrated_database_url: str,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    add_to_pipeline = type(Redis().pipeline()).execute_command

    def ask_for_one_section(pipeline: Any, *command: Any, **options: Any) -> Any:
        if command == ("INFO",):
            command = ("INFO", "cpu")
        return add_to_pipeline(pipeline, *command, **options)

    monkeypatch.setattr("redis.asyncio.client.Pipeline.execute_command", ask_for_one_section)
    settings = load_settings()
    async with open_services(settings, redis_url, migrated_database_url) as services:
        await check_replicas(services.redis, 0)
        await Maintenance(services).restore_messages_and_limits()
        assert await services.redis.ttl(redis_keys.LIMITS_SYNCED) > 0
        replicated = settings.model_copy(update={"redis_replicas": 1})
        await check_primaries(Report(), replicated, services.redis)
    printed = capsys.readouterr().out
    assert "warning  can't verify the persistence" in printed
    assert "warning  can't verify the number of Redis replicas" in printed


@pytest.mark.parametrize(
    ("rules", "policy", "advice"),
    [
        (RULES, "always", None),
        (RULES, "everysec", "appendfsync always"),
        (f"{RULES} -config", "everysec", "`+config|get`"),
        (f"{RULES} -config", "always", "`+config|get`"),
    ],
)
async def test_startup_and_doctor_accept_only_a_sync_policy_that_is_shown_to_be_safe(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], rules: str, policy: str, advice: str | None
) -> None:
    with EmbeddedValkey(tmp_path, options={"appendfsync": policy}) as server:
        settings = load_settings().model_copy(update={"redis_url": SecretStr(server.url)})
        async with open_redis(server.url) as redis:
            await redis.execute_command("ACL SETUSER default", *rules.split())
            report = Report()
            await check_primaries(report, settings, redis)
        assert report.has_problems == (advice is not None)
        if advice is not None:
            assert advice in capsys.readouterr().out
            with pytest.raises(ProgramError, match=f"{re.escape(advice)}.*MAY_LOSE_GUESSES=true"):
                await check_persistence(settings)
            settings = settings.model_copy(update={"redis_may_lose_guesses": True})
        await check_persistence(settings)


def test_documented_acl_is_the_tested_one() -> None:
    guide = (Path(__file__).parents[3] / "docs/hosting.md").read_text()
    assert RULES in guide
