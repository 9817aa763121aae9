"""Why not just write a plain bot? ``table.py`` runs the ``rows.py`` on each of the ``bots.py``."""
