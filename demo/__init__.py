"""``codemojex demo``: runs the real bot against a simulated Telegram, with a flooding group."""
