"""Game nights. See docs/architecture.md#game-night."""
