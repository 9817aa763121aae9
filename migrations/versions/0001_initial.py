"""Create the initial schema, as of version 0.1."""

from functools import partial

import sqlalchemy as sa
from alembic import op

revision = "20261228_installation"  # must match the revision stored by version 0.1
down_revision = None

_ID = sa.String(14).with_variant(sa.String(14, collation="C"), "postgresql")
_REQUEST_ID = sa.Text().with_variant(sa.Text(collation="C"), "postgresql")
_IS_FIRST = "is_counted AND NOT is_repeated"

_id = partial(sa.Column, type_=_ID, nullable=False)
_text = partial(sa.Column, type_=sa.Text, nullable=False)
_flag = partial(sa.Column, type_=sa.Boolean, nullable=False)
_number = partial(sa.Column, type_=sa.Integer, nullable=False)
_big = partial(sa.Column, type_=sa.BigInteger, nullable=False)


def upgrade() -> None:
    _create_chats()
    _create_rooms()
    _create_players()
    _create_rounds()
    _create_guesses()
    _create_dailies()
    _create_totals()
    _create_bookkeeping()


def _partial_index(name: str, *columns: str, where: str, unique: bool = False) -> sa.Index:
    condition = sa.text(where)
    expressions = [sa.text(column) for column in columns]
    return sa.Index(
        name, *expressions, unique=unique, postgresql_where=condition, sqlite_where=condition
    )


def _limits() -> list[sa.Column[int]]:
    return [sa.Column(name, sa.Integer) for name in ("weight", "ceiling", "cap", "player_cap")]


def _create_chats() -> None:
    op.create_table(
        "chats",
        _id("id", primary_key=True),
        _big("chat_ref", unique=True),
        _flag("is_private"),
        _text("title"),
        _flag("is_unreachable"),
        _flag("is_bot_admin", server_default=sa.false()),
        sa.Column("language", sa.String(8)),
        sa.Column("time_zone", sa.String(64), nullable=False, server_default="UTC"),
        sa.Column("digest_hour", sa.Integer, server_default="9"),
        _big("digest_ms", nullable=True),
        _big("only_thread", nullable=True),
        _number("digest_day", server_default="0"),
        _flag("has_topics", server_default=sa.false()),
        _flag("only_admins_start", server_default=sa.false()),
        _flag("paused_by_chat", server_default=sa.false()),
        sa.Column("default_size", sa.String(16)),
        _id("paused_by", nullable=True),
        _big("pause_ends_ms", nullable=True),
        _partial_index("ix_chats_digest_ms", "digest_ms", where="digest_ms IS NOT NULL"),
        _partial_index("ix_chats_pause", "pause_ends_ms", where="pause_ends_ms IS NOT NULL"),
    )
    op.create_table(
        "former_chats",
        _big("chat_ref", primary_key=True, autoincrement=False),
        _id("chat", sa.ForeignKey("chats.id"), index=True),
    )
    op.create_table(
        "bans",
        _id("chat", sa.ForeignKey("chats.id"), primary_key=True),
        sa.Column("account_hash", sa.String(32), primary_key=True, index=True),
        sa.Column("reason", sa.String(16), primary_key=True),
        _text("name", nullable=True),
        _big("since_ms"),
        _big("ends_ms", nullable=True, index=True),
    )
    op.create_table(
        "outbox",
        _id("id", primary_key=True),
        _id("chat", sa.ForeignKey("chats.id"), index=True),
        _big("thread"),
        _text("body"),
        _big("reply_to", nullable=True),
        _big("created_ms"),
        _flag("is_capped", server_default=sa.false()),
        _partial_index("ix_outbox_capped", "chat", where="is_capped"),
    )


def _create_rooms() -> None:
    op.create_table("plans", sa.Column("name", sa.String(32), primary_key=True), *_limits())
    op.create_table(
        "rooms",
        _id("id", primary_key=True),
        _id("chat", sa.ForeignKey("chats.id")),
        _big("thread"),
        _flag("paused_by_chat"),
        _flag("paused_by_operator"),
        sa.Column("plan", sa.String(32), sa.ForeignKey("plans.name")),
        _big("board_message", nullable=True),
        _big("board_sent_ms"),
        *_limits(),
        _number("streak_days", server_default="0"),
        _big("last_opened_ms", server_default="0"),
        _id("paused_by", nullable=True),
        _big("pause_ends_ms", nullable=True),
        sa.UniqueConstraint("chat", "thread"),
        _partial_index("ix_rooms_pause", "pause_ends_ms", where="pause_ends_ms IS NOT NULL"),
    )
    op.create_table("global_pause", _big("since_ms", primary_key=True, autoincrement=False))
    op.create_table("deleted_rooms", _id("id", primary_key=True))


def _create_players() -> None:
    op.create_table(
        "players",
        _id("id", primary_key=True),
        _big("account_ref", unique=True),
        _text("name"),
        sa.Column("language", sa.String(8)),
        sa.Column("chosen_zone", sa.String(64)),
        sa.Column("reported_zone", sa.String(64)),
    )
    op.create_table(
        "deletions",
        _id("player", sa.ForeignKey("players.id"), primary_key=True),
        _id("successor", sa.ForeignKey("players.id"), index=True),
        _id("private_chat", sa.ForeignKey("chats.id"), nullable=True, index=True),
        _big("asked_ms"),
        _big("account_ref", nullable=True, index=True),
    )


def _create_rounds() -> None:
    op.create_table(
        "rounds",
        _id("id", primary_key=True),
        _id("room", sa.ForeignKey("rooms.id")),
        _number("number"),
        sa.Column("size", sa.String(16), nullable=False),
        sa.Column("theme", sa.String(16), nullable=False),
        _text("keyboard"),
        _text("secret"),
        sa.Column("nonce", sa.String(32), nullable=False),
        sa.Column("commitment", sa.String(64), nullable=False),
        _big("opened_ms"),
        _number("minutes"),
        _big("deadline_ms", nullable=True),
        _big("remaining_ms"),
        _big("opened_by", nullable=True),
        _flag("is_ended_early"),
        _number("best_points"),
        _big("over_ms", nullable=True),
        _number("guess_count"),
        _id("winner", sa.ForeignKey("players.id"), nullable=True),
        _number("player_count", server_default="0"),
        _text("hints", server_default=""),
        _big("hinted_ms", server_default="0"),
        _number("stuck_guesses", server_default="0"),
        sa.Column("day", sa.Integer),
        _big("paused_ms", server_default="0"),
        sa.UniqueConstraint("room", "number"),
        _partial_index("ix_rounds_open_deadline_ms", "deadline_ms", where="over_ms IS NULL"),
        _partial_index("uq_rounds_open_room", "room", where="over_ms IS NULL", unique=True),
        _partial_index("uq_rounds_room_day", "room", "day", where="day IS NOT NULL", unique=True),
        _partial_index("ix_rounds_winner", "winner", where="winner IS NOT NULL"),
        _partial_index("ix_rounds_opened_by", "opened_by", where="opened_by IS NOT NULL"),
    )


def _create_guesses() -> None:
    best_first = ("round", "is_probe", "points DESC", "seq")
    op.create_table(
        "guesses",
        _id("job", primary_key=True),
        _id("round", sa.ForeignKey("rounds.id")),
        _id("player", sa.ForeignKey("players.id")),
        _text("codes"),
        _number("points"),
        _big("seq"),
        _flag("is_counted"),
        _text("source", type_=_REQUEST_ID, unique=True),
        _flag("is_probe", server_default=sa.false()),
        _flag("is_repeated", server_default=sa.false()),
        sa.Index("ix_guesses_round_seq", "round", "seq"),
        sa.Index("ix_guesses_best_of_player", "player", *map(sa.text, best_first)),
        _partial_index("ix_guesses_codes", "round", "codes", where=_IS_FIRST),
        _partial_index("ix_guesses_best", *best_first, where=_IS_FIRST),
    )
    op.create_table(
        "standings",
        _id("round", sa.ForeignKey("rounds.id"), primary_key=True),
        _id("player", sa.ForeignKey("players.id"), primary_key=True, index=True),
        _number("guess_count"),
        _number("best_points"),
        _big("first_seq"),
        _flag("wants_end", server_default=sa.false()),
        sa.Index("ix_standings_best", "round", sa.text("best_points DESC"), "first_seq"),
    )


def _create_dailies() -> None:
    op.create_table(
        "dailies",
        _number("day", primary_key=True, autoincrement=False),
        sa.Column("theme", sa.String(16), nullable=False),
        _text("keyboard"),
        _text("secret"),
        sa.Column("nonce", sa.String(32), nullable=False),
        sa.Column("commitment", sa.String(64), nullable=False),
    )
    op.create_table(
        "daily_results",
        _id("player", sa.ForeignKey("players.id"), primary_key=True),
        _number("day", sa.ForeignKey("dailies.day"), primary_key=True),
        _flag("is_solved"),
        _number("guess_count"),
        _big("finished_ms"),
    )
    op.create_table(
        "daily_members",
        _id("chat", sa.ForeignKey("chats.id"), primary_key=True),
        _id("player", sa.ForeignKey("players.id"), primary_key=True, index=True),
        _id("room", sa.ForeignKey("rooms.id"), index=True),
        _big("opened_ms"),
    )
    op.create_table(
        "group_results",
        _id("chat", sa.ForeignKey("chats.id"), primary_key=True),
        _number("day", sa.ForeignKey("dailies.day"), primary_key=True),
        _id("player", sa.ForeignKey("players.id"), primary_key=True, index=True),
    )


def _create_totals() -> None:
    op.create_table(
        "player_records",
        _id("player", sa.ForeignKey("players.id", ondelete="CASCADE"), primary_key=True),
        _id("room", sa.ForeignKey("rooms.id", ondelete="CASCADE"), primary_key=True, index=True),
        _number("played"),
        _number("won"),
        _number("in_a_row"),
    )
    op.create_table(
        "room_records",
        _id("room", sa.ForeignKey("rooms.id", ondelete="CASCADE"), primary_key=True),
        sa.Column("size", sa.String(16), primary_key=True),
        _number("played"),
        _big("shortest_ms", nullable=True),
        _number("fewest_guesses", nullable=True),
    )
    op.create_table(
        "leaderboards",
        _id("player", sa.ForeignKey("players.id", ondelete="CASCADE"), primary_key=True),
        _id("room", sa.ForeignKey("rooms.id", ondelete="CASCADE"), primary_key=True),
        _number("week", primary_key=True),
        _number("wins"),
        sa.Index("ix_leaderboards_best", "room", "week", sa.text("wins DESC"), "player"),
    )


def _create_bookkeeping() -> None:
    op.create_table(
        "commands",
        _text("source", type_=_REQUEST_ID, primary_key=True),
        _big("received_ms", index=True),
    )
    op.create_table(
        "history",
        _id("id", primary_key=True),
        _big("at_ms"),
        _text("operator"),
        _text("tool"),
        _text("verb"),
        _text("target"),
        _id("player", nullable=True),
        _text("before"),
        _text("after"),
        sa.Index("ix_history_target_id", "target", "id"),
        _partial_index("ix_history_player", "player", where="player IS NOT NULL"),
    )
    op.create_table(
        "installation",
        _flag("singleton", primary_key=True),
        sa.Column("id", sa.String(32), nullable=False),
        _big("bot_ref"),
    )
