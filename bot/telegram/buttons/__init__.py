"""Inline keyboards, callback data and deep links."""
