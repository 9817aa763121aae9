"""Chat commands: their table, the parser and the dispatcher. Start with ``table.py``."""
