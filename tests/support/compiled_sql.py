"""A pytest plugin: all engines of a process share their compiled statements.

Each test opens new engines, which would compile every statement again. That takes longer than
running them: https://docs.sqlalchemy.org/en/21/core/connections.html#sql-compilation-caching
"""

from typing import Any, Final

from sqlalchemy import Connection, Engine, event


class _SharedCache(dict[Any, Any]):
    """A statement cache keyed by dialect class instead of instance, so engines can share it."""

    def get(self, key: Any, default: Any = None) -> Any:
        return super().get(_share(key), default)

    def __setitem__(self, key: Any, compiled: Any) -> None:
        super().__setitem__(_share(key), compiled)


def _share(key: Any) -> Any:
    dialect, *statement = key
    return type(dialect), dialect.server_version_info, *statement


_CACHE: Final = _SharedCache()


@event.listens_for(Engine, "engine_connect")
def _use_shared_cache(connection: Connection) -> None:
    connection.execution_options(compiled_cache=_CACHE)
