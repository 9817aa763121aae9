"""Alerts and the nightly line about backups, for the chat in CODEMOJEX_OPERATOR_CHAT."""
