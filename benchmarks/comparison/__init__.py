"""Compares Codemojex with two plain bots. Start reading at ``table.py``."""
