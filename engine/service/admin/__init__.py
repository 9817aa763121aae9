"""Chat administration: access control, bans, pauses and settings."""
