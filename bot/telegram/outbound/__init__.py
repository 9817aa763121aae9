"""Sends outbox messages to Telegram."""
