"""Starts real servers on loopback, and downloads their programs on first use."""
