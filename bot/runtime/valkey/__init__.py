"""The embedded Valkey server and its installer."""

from bot.runtime.valkey.embedded import EmbeddedValkey

__all__ = ["EmbeddedValkey"]
