"""``make demo``: runs the real bot against a simulated Telegram, including a flooding group."""
