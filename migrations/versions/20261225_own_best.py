"""Find a player's best guesses without reading all of them.

Revision: 20261225_own_best, after 20261225_history.
"""

import sqlalchemy as sa
from alembic import op

revision = "20261225_own_best"
down_revision = "20261225_history"


def upgrade() -> None:
    op.create_index(
        "ix_guesses_best_of_player",
        "guesses",
        ["player", "round", "is_probe", sa.text("points DESC"), "seq"],
    )
    op.drop_index("ix_guesses_of_player", "guesses")
