"""Replace hints with marks for the best guess, and a list of the emoji that are ruled out."""

import sqlalchemy as sa
from alembic import op

revision = "20261229_marks"
down_revision = "20261228_installation"

_SAVE_BEST_GUESSES = """
UPDATE rounds SET best_guess = COALESCE((
    SELECT codes FROM guesses
    WHERE round = rounds.id AND is_counted AND NOT is_repeated AND NOT is_probe
    ORDER BY points DESC, seq LIMIT 1
), '')
WHERE over_ms IS NULL AND day IS NULL
"""
_SELECT_ZEROS = sa.text("""
SELECT rounds.id, rounds.ruled_out, guesses.codes
FROM rounds JOIN guesses ON guesses.round = rounds.id
WHERE over_ms IS NULL AND day IS NULL AND is_counted AND NOT is_repeated AND points = 0
""")
_SAVE_RULED_OUT = sa.text("UPDATE rounds SET ruled_out = :codes WHERE id = :id")
_REPLACE_UNSENT_HINTS = """
UPDATE outbox SET body = '{"kind": "board_update"}' WHERE body LIKE '%"kind":"hint"%'
"""
_CLASSIC_PLACES = 6


def upgrade() -> None:
    op.alter_column("rounds", "hints", new_column_name="ruled_out")
    op.alter_column("rounds", "stuck_guesses", new_column_name="misses")
    op.drop_column("rounds", "hinted_ms")
    op.drop_column("rounds", "best_points")
    op.add_column("rounds", sa.Column("best_guess", sa.Text(), nullable=False, server_default=""))
    op.add_column("rounds", sa.Column("marked", sa.Text(), nullable=False, server_default=""))
    op.execute(_SAVE_BEST_GUESSES)
    op.execute(_REPLACE_UNSENT_HINTS)
    _rule_out_zeros()


def _rule_out_zeros() -> None:
    """In open rounds, rule out the emoji of guesses that scored 0. Keep existing hints."""
    sql = op.get_bind()
    ruled_out: dict[str, set[str]] = {}
    for round_id, hints, guess in sql.execute(_SELECT_ZEROS):
        codes = guess.split()
        if len(codes) == _CLASSIC_PLACES:
            codes = codes[1:-1]
        ruled_out.setdefault(round_id, set(hints.split())).update(codes)
    for round_id, absent in ruled_out.items():
        sql.execute(_SAVE_RULED_OUT, {"id": round_id, "codes": " ".join(sorted(absent))})
