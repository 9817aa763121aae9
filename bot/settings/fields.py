"""The types of settings. Their errors never show the value, which may be a secret."""

import os
import re
from typing import Annotated, Any, Final
from urllib.parse import urlsplit

from pydantic import AfterValidator, BeforeValidator, SecretStr
from redis.asyncio import ConnectionPool

from engine.lanes import REDIS_ERRORS, clients
from engine.store.urls import parse_database_url

_TEXT_OPTION: Final = re.compile(r"[?&](\w*password|\w*name|user|host|options|ssl\w+)=[^&]*")
"""Matches URL query parameters whose value may contain an @."""

ENCODE_PASSWORD: Final = (
    "percent-encode the password: write @ as %40, / as %2F, ? as %3F, # as %23, % as %25, "  # noqa: S105 - advice
    "+ as %2B, & as %26, [ as %5B and ] as %5D"
)


def _check_token(token: SecretStr) -> SecretStr:
    if not re.fullmatch(r"\d+:[!-~]+", token.get_secret_value(), re.ASCII):
        raise ValueError("copy the token that @BotFather gave you, like 123456:ABC-DEF")
    return token


def _find_credentials(url: SecretStr) -> str:
    """Return the ``USER:PASSWORD`` part of a URL, taking everything before the last @.

    A standard URL parser stops at the first unescaped special character and treats the rest of the
    password as the address, which would leak it in errors and logs.
    """
    _, _, location = url.get_secret_value().partition("://")
    if location.startswith("/"):  # a socket or file path has no credentials
        return ""
    credentials, _, _ = _TEXT_OPTION.sub("", location).rpartition("@")
    return credentials


def _check_sentinel_url(url: SecretStr) -> SecretStr:
    try:
        clients.parse_sentinel_url(url.get_secret_value())
    except ValueError, TypeError:  # the error message may contain the password
        raise ValueError(
            "use the format "
            "redis+sentinel://[:PASSWORD@]HOST:26379,HOST:26379/NAME[?sentinel_password=PASSWORD], "
            "with percent-encoded passwords"
        ) from None
    return url


def _check_redis_url(url: SecretStr) -> SecretStr:
    if re.search(r"[/?#\[\]]", _find_credentials(url)):
        raise ValueError(ENCODE_PASSWORD)
    url = SecretStr(re.sub("^valkey", "redis", url.get_secret_value()))
    scheme, _, _ = url.get_secret_value().partition("://")
    if "sentinel" in scheme:
        return _check_sentinel_url(url)
    try:
        pool: Any = ConnectionPool.from_url(url.get_secret_value())
        pool.make_connection()
    except (ValueError, TypeError, *REDIS_ERRORS):  # the error message may contain the password
        raise ValueError(
            "use the format redis://[:PASSWORD@]HOST:6379/0, rediss://... for TLS, or "
            "unix:///PATH, without options such as sslmode; docs/hosting.md lists the options for "
            "TLS"
        ) from None
    for name in ("ssl_ca_certs", "ssl_certfile", "ssl_keyfile"):
        path = pool.connection_kwargs.get(name)
        if path and not os.access(path, os.R_OK):
            raise ValueError(
                f"cannot read the file in {name}; use an absolute path to a readable file"
            )
    return url


def _check_database_url(url: SecretStr) -> SecretStr:
    user, _, password = _find_credentials(url).partition(":")
    if "/" in user or "@" in password:  # SQLAlchemy accepts all other characters
        raise ValueError(ENCODE_PASSWORD)
    parse_database_url(url.get_secret_value())
    return url


def _check_url(url: str) -> str:
    if not re.fullmatch(r"https?://[^/?#\s]+[^?#\s]*", url):
        raise ValueError("use the format https://HOST[/PATH]")
    return url.rstrip("/")


def _check_public_url(url: str) -> str:
    if not re.match("https://|http://(127.0.0.1|localhost)[:/]", url):
        raise ValueError("use the format https://HOST[/PATH]")
    if "@" in urlsplit(url).netloc:
        raise ValueError(
            "remove the credentials, because this URL is visible in logs and to players"
        )
    if re.match("/(console|page|static)(/|$)", urlsplit(url).path):
        raise ValueError("the paths /console, /page and /static are reserved; choose another path")
    return _check_url(url)


def _check_listen(address: str) -> str:
    host, _, port = address.rpartition(":")
    if not host or not port.isdecimal() or int(port) > 65_535:
        raise ValueError("use the format HOST:PORT, such as 127.0.0.1:8080")
    return address


def _check_private_chat(chat_id: str) -> str:
    if not re.fullmatch(r"[1-9]\d*", chat_id):  # groups and channels have negative IDs
        raise ValueError(
            "use your numeric Telegram user ID, not a username or group ID; see "
            "docs/deployment.md#get-alerts-in-telegram"
        )
    return chat_id


def _check_whole_number(number: object) -> object:
    """Reject separators, because Pydantic would read 5.000 as 5."""
    if re.search(r"\d[.,'\s]\d", str(number)):
        raise ValueError("write a whole number without a point, comma or space, such as 5000")
    return number


ANY_CASE: Final = BeforeValidator(str.lower)
WholeNumber = Annotated[int, BeforeValidator(_check_whole_number)]
Token = Annotated[SecretStr, AfterValidator(_check_token)]
RedisUrl = Annotated[SecretStr, AfterValidator(_check_redis_url)]
DatabaseUrl = Annotated[SecretStr, AfterValidator(_check_database_url)]
Url = Annotated[str, AfterValidator(_check_url)]
PublicUrl = Annotated[str, AfterValidator(_check_public_url)]
ListenAddress = Annotated[str, AfterValidator(_check_listen)]
PrivateChatId = Annotated[int, BeforeValidator(_check_private_chat)]
