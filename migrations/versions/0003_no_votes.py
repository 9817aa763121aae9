"""Remove voting to end a round, and delete unsent vote messages."""

import sqlalchemy as sa
from alembic import op

revision = "20261229_no_votes"
down_revision = "20261229_marks"

# Match both JSON formats, because /deleteme reserializes message bodies with spaces after colons.
_DELETE_MESSAGES = "DELETE FROM outbox WHERE body LIKE :compact OR body LIKE :spaced"


def upgrade() -> None:
    op.drop_column("standings", "wants_end")
    patterns = {"compact": '%"kind":"end_vote"%', "spaced": '%"kind": "end_vote"%'}
    op.execute(sa.text(_DELETE_MESSAGES).bindparams(**patterns))
