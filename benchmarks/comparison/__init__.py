"""Compares Codemojex with a queued bot and a plain bot. Start reading at ``table.py``."""
