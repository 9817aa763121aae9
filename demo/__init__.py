"""``make demo``: the real bot in a simulated chat, with a flood next door."""
