"""What happens to a queued button press or command?

Jobs come in from the update queue. Commands go out to ``bot/commands/dispatcher.py``. Start with
``handlers.py``, which ``worker.py`` calls for each update.
"""
