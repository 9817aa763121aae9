"""Game nights. See engine/README.md#game-night."""
