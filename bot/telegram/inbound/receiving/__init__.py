"""How do updates get here from Telegram?

Raw updates come in by long polling or by webhook. Sanitized batches go out to ``routing.inbox``,
and are acknowledged once they are stored. Start with ``Poller._poll`` in ``polling.py``.
"""
