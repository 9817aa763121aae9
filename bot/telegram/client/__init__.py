"""Calls the Bot API, and remembers what it has answered."""
