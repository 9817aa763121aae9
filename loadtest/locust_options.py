"""Validation of the options that are passed through to Locust.

The load test controls the users, run time and exit code itself, so Locust would silently ignore
many of its own options. We therefore accept only those on an allowlist.
"""

import os
import re
from collections.abc import Sequence
from typing import Final

SUPPORTED: Final = (
    "--processes",
    "--master",
    "--master-bind-host",
    "--master-bind-port",
    "--master-host",
    "--master-port",
    "--expect-workers",
    "--expect-workers-max-wait",
    "--csv",
    "--csv-full-history",
    "--json-file",
    "--loglevel",
    "--logfile",
)
SUPPORTED_WITH_WEB_UI: Final = (
    "--web-host",
    "--web-port",
    "--web-base-path",
    "--tls-cert",
    "--tls-key",
    "--autostart",
    "--autoquit",
)
_EQUIVALENTS: Final = {
    "--users": "--rooms (quiet rooms) or --players (flooding players)",
    "--spawn-rate": "--rate (flood updates per second, with no ramp-up)",
    "--run-time": "--duration (seconds)",
    "--host": "--setup staging",
    "--locustfile": "--scenario",
    "--tags": "--scenario",
    "--html": "--out",
}
_LONG_FORMS: Final = {
    "-u": "--users",
    "-r": "--spawn-rate",
    "-t": "--run-time",
    "-H": "--host",
    "-f": "--locustfile",
    "-T": "--tags",
    "-L": "--loglevel",
    "-P": "--web-port",
}


def find_replaced_option(arguments: Sequence[str]) -> str | None:
    """Return an error message if a Locust option is used in place of our equivalent option.

    Locust also reads options from ``LOCUST_*`` environment variables, so those are checked too.
    """
    for option in _list_options(arguments):
        name = _LONG_FORMS.get(option, option)
        if equivalent := _EQUIVALENTS.get(name):
            return f"the Locust option {option} is not supported; use {equivalent} instead"
    for option, equivalent in _EQUIVALENTS.items():
        variable = "LOCUST_" + option.removeprefix("--").replace("-", "_").upper()
        if os.environ.get(variable):
            return f"{variable} is not supported; unset it and use {equivalent} instead"
    return None


def find_unsupported_option(arguments: Sequence[str], *, has_web_ui: bool) -> str | None:
    """Return an error message for the first option that can't be passed to Locust, if any."""
    for option in _list_options(arguments):
        name = _LONG_FORMS.get(option, option)
        if name not in SUPPORTED + SUPPORTED_WITH_WEB_UI:
            return f"the Locust option {option} is not supported; --help lists the supported ones"
        if name in SUPPORTED_WITH_WEB_UI and not has_web_ui:
            return f"the Locust option {option} requires --web"
    return None


def _list_options(arguments: Sequence[str]) -> list[str]:
    """Return the option names, stripping attached values as in ``-u5`` and ``--users=5``."""
    matches = (re.match(r"--[\w-]+|-[A-Za-z]", argument) for argument in arguments)
    return [match[0] for match in matches if match]
