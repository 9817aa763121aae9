"""Builds inline keyboards, and encodes what their buttons do."""
