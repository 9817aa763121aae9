"""A simulated Telegram and launchers of real servers, for the demo, tests and benchmarks."""
