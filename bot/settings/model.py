"""The settings, their defaults, and the values that are derived from them."""

import hashlib
import shutil
from pathlib import Path
from typing import Annotated, Any, Final, Literal, Self
from urllib.parse import unquote, urlsplit

from pydantic import Field
from pydantic_settings import BaseSettings, SettingsConfigDict

from bot.errors import ExitCode, ProgramError
from bot.settings.env_file import locate_variable
from bot.settings.fields import (
    ANY_CASE,
    DatabaseUrl,
    ListenAddress,
    PrivateChatId,
    PublicUrl,
    RedisUrl,
    Token,
    Url,
    WholeNumber,
)
from bot.settings.storage import reject_if_ephemeral
from engine.game.model import Limits
from engine.lanes import clients
from engine.service.core.queues.limits import DEFAULT_CEILING, SCORING_BATCH, explain_high_ceiling

PREFIX: Final = "CODEMOJEX_"


def _choose_listen(fields: dict[str, Any]) -> str | None:
    """Default to ``0.0.0.0:$PORT`` if PORT is set, so a hosting platform's router can connect."""
    port = fields.get("port")
    return None if port is None else f"0.0.0.0:{port}"


class Settings(BaseSettings):
    """Application settings. See ``docs/configuration.md`` for a description of each."""

    model_config = SettingsConfigDict(
        env_prefix=PREFIX, env_ignore_empty=True, frozen=True, hide_input_in_errors=True
    )

    telegram_token: Token | None = Field(None, validation_alias="TELEGRAM_TOKEN")
    redis_url: RedisUrl | None = Field(None, validation_alias="REDIS_URL")
    database_url: DatabaseUrl | None = Field(None, validation_alias="DATABASE_URL")
    data_dir: Path = Path(".data")
    valkey_server: str | None = None
    public_url: PublicUrl | None = None
    update_mode: Annotated[Literal["polling", "webhook"], ANY_CASE] = "polling"
    port: WholeNumber | None = Field(None, ge=0, le=65_535, validation_alias="PORT")
    listen: ListenAddress | None = Field(default_factory=_choose_listen)
    redis_replicas: Annotated[WholeNumber, Field(ge=0, le=10)] = 0
    redis_may_lose_guesses: bool = False
    partitions: Annotated[WholeNumber, Field(ge=1, le=64)] = 1
    room_ceiling: Annotated[WholeNumber, Field(ge=1, le=1_000)] = DEFAULT_CEILING
    room_cap: Annotated[WholeNumber, Field(ge=1, le=1_000_000)] = 5_000
    player_cap: Annotated[WholeNumber, Field(ge=1, le=1_000_000)] = 50
    guess_days: Annotated[WholeNumber, Field(ge=2, le=36_500)] = 90
    operator_chat: PrivateChatId | None = None
    read_groups: bool = True
    calls_per_second: Annotated[WholeNumber, Field(ge=0, le=10_000)] | None = None
    database_pool: Annotated[WholeNumber, Field(ge=1, le=1_000)] = 10
    telegram_api: Url = "https://api.telegram.org"
    log_level: Annotated[Literal["debug", "info", "warning", "error"], ANY_CASE] = "info"
    log_format: Annotated[Literal["json", "console"], ANY_CASE] = "json"

    def for_up(self) -> Self:
        """Return a copy for ``codemojex up``, which stores data in ``<data_dir>/telegram``."""
        return self.model_copy(update={"data_dir": self.data_dir / "telegram"})

    def check_addresses(self) -> None:
        """Raise ``ProgramError`` if the webhook or the Mini App lacks an address that it needs."""
        if self.update_mode == "webhook" and not self.public_url:
            raise ProgramError(
                "CODEMOJEX_UPDATE_MODE=webhook requires CODEMOJEX_PUBLIC_URL; set that to the "
                "HTTPS address of your proxy, or set CODEMOJEX_UPDATE_MODE=polling",
                ExitCode.USAGE,
            )
        if self.public_url and not self.listen:
            raise ProgramError(
                "CODEMOJEX_PUBLIC_URL requires CODEMOJEX_LISTEN; set that to the HOST:PORT that "
                "your proxy forwards requests to",
                ExitCode.USAGE,
            )

    def check_disk(self) -> None:
        """Check that game data will not be stored on an ephemeral filesystem.

        Raises:
            ProgramError: If the default data directory or a relative path would be used in our
                image, or on a hosting platform that discards local files on deploy.
        """
        if self.sqlite_file and not self.sqlite_file.is_absolute():
            fix = "set DATABASE_URL to PostgreSQL, or to sqlite:////PATH on a persistent volume"
            reject_if_ephemeral(self.sqlite_file, fix)
        is_chosen = "data_dir" in self.model_fields_set and self.data_dir.is_absolute()
        if is_chosen or (self.redis_url and self.database_url):
            return
        fix = (
            "set DATABASE_URL and REDIS_URL, or set CODEMOJEX_DATA_DIR to a persistent volume, "
            "as an absolute path"
        )
        reject_if_ephemeral(self.data_dir, fix)

    def find_valkey_server(self) -> Path | None:
        """Return the executable in CODEMOJEX_VALKEY_SERVER, or None if that is not set.

        Look for it only to start it, because a command that cron runs has a shorter PATH.

        Raises:
            ProgramError: If there is no such executable.
        """
        if self.valkey_server is None:
            return None
        path = shutil.which(self.valkey_server)
        if path is None:
            raise ProgramError(
                f"{locate_variable('CODEMOJEX_VALKEY_SERVER')} is invalid: specify an executable "
                "on PATH, such as valkey-server, or a full path",
                ExitCode.USAGE,
            )
        return Path(path).absolute()

    @property
    def token(self) -> str:
        """The bot token.

        Raises:
            ProgramError: If TELEGRAM_TOKEN is not set.
        """
        if self.telegram_token is None:
            raise ProgramError(
                "TELEGRAM_TOKEN is not set; set it to the token that @BotFather gave you, or try "
                "the game without one: `codemojex demo`",
                ExitCode.USAGE,
            )
        return self.telegram_token.get_secret_value()

    @property
    def tg_bot_id(self) -> int | None:
        """The bot's Telegram user ID, parsed from the token, or None if no token is set."""
        if self.telegram_token is None:
            return None
        tg_bot_id, _, _ = self.token.partition(":")
        return int(tg_bot_id)

    @property
    def redis_name(self) -> str:
        """The Redis address without credentials, safe for logging."""
        if self.redis_url is None:
            return f"an embedded Valkey in {self.data_dir}"
        url = self.redis_url.get_secret_value()
        if url.startswith(clients.SENTINEL_SCHEMES):
            return f"{clients.parse_sentinel_url(url).primary_name} through Sentinel"
        address = urlsplit(url)
        if address.scheme == "unix":
            return address.path
        return f"{address.hostname or 'localhost'}:{address.port or 6379}"

    @property
    def sqlite_file(self) -> Path | None:
        """The file in DATABASE_URL, or None if that is not a SQLite URL."""
        url = self.database_url.get_secret_value() if self.database_url else ""
        _, _, path = url.partition(":///")
        return Path(unquote(path)) if url.startswith("sqlite") else None

    @property
    def default_limits(self) -> Limits:
        """The default limits, used unless a room or its plan overrides them."""
        return Limits(
            weight=1, ceiling=self.room_ceiling, cap=self.room_cap, player_cap=self.player_cap
        )

    @property
    def ceiling_warning(self) -> str | None:
        """A warning if the default room ceiling exceeds the scoring batch size, or None."""
        if self.room_ceiling <= SCORING_BATCH:
            return None
        return f"CODEMOJEX_ROOM_CEILING={explain_high_ceiling(self.room_ceiling)}; remove it"

    @property
    def webhook_secret(self) -> str:
        """The ``secret_token`` for https://core.telegram.org/bots/api#setwebhook."""
        return hashlib.sha256(f"webhook {self.token}".encode()).hexdigest()

    @property
    def signing_key(self) -> bytes:
        """The key that signs links and sessions for the Mini App and the console."""
        return hashlib.sha256(f"page {self.token}".encode()).digest()


SETTING_NAMES: Final = tuple(
    str(field.validation_alias or PREFIX + name.upper())
    for name, field in Settings.model_fields.items()
)
