"""What is in an update?

Telegram's JSON comes in. Out come a copy without conversation or unneeded personal data, and its
type, chat and sender. Nothing here does I/O. Start with ``sanitizer.py``, then ``envelopes.py``.
"""
