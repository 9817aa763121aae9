"""The shared clock, and the watermark that deadlines wait for."""
