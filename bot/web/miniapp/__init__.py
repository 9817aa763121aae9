"""The Mini App, which runs inside Telegram or in a local browser."""
