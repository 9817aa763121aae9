"""Writes and restores backups. Start with ``formats.py``.

``writer.py`` creates a backup, ``reader.py`` verifies one, and ``restore.py`` loads it into the
servers. They copy Redis with ``redis_dump.py``, and the rows with ``export.py`` and ``load.py``.
"""
