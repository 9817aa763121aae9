"""The load test: see docs/load-testing.md."""
