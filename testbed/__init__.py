"""A simulated Telegram, real servers and players, for the demo, tests and benchmarks."""
