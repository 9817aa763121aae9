"""Receives and handles Telegram updates."""
