"""Fills an empty, migrated database with the history of a large installation."""

import sqlite3
import time
from contextlib import closing
from typing import Final

import asyncpg
import sqlalchemy as sa

from engine import ids
from engine.game.days import DAY_MS, day_of

LARGE_ROOM_COUNT: Final = 100_000
"""With ten guesses per room, this makes a million guesses."""

_FILL: Final = """
CREATE TEMP TABLE numbers AS
WITH RECURSIVE counted(n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM counted WHERE n < {rooms} - 1)
SELECT n, '{prefix}' || substr(CAST(1000000 + n AS text), 2) AS key, n % 2 = 1 AS is_private,
    CASE n % 2 WHEN 1 THEN 9000000000 + n ELSE -1 - n END AS tg_chat_id
FROM counted;
CREATE TEMP TABLE digits AS
WITH RECURSIVE counted(d) AS (SELECT 0 UNION ALL SELECT d + 1 FROM counted WHERE d < 9)
SELECT d FROM counted;

INSERT INTO chats (id, tg_chat_id, is_private, title, search_key, is_unreachable, digest_ms)
SELECT 'CHT' || key || 0, tg_chat_id, is_private, 'Group ' || n, 'group ' || n, false,
    CASE n % 3 WHEN 0 THEN {tomorrow_ms} + n END
FROM numbers;
INSERT INTO former_chats SELECT tg_chat_id - 1000000, 'CHT' || key || 0
FROM numbers WHERE n % 20 = 0;
INSERT INTO game_nights SELECT 'CHT' || key || 0, 0, 4, 20, {tomorrow_ms} + n, 0
FROM numbers WHERE n % 20 = 0;
INSERT INTO bans (chat_id, account_hash, reason, since_ms, ends_ms)
SELECT 'CHT' || key || 0, key, 'departed', {past_ms}, {tomorrow_ms} + n
FROM numbers WHERE n % 10 = 0;
INSERT INTO rooms (id, chat_id, thread_id, paused_by_chat, paused_by_operator, board_sent_ms)
SELECT 'ROM' || key || 0, 'CHT' || key || 0, 0, false, false, 0 FROM numbers;
INSERT INTO players (id, tg_user_id, name)
SELECT 'PLR' || key || 0, 9000000000 + n, 'Player ' || n FROM numbers;

INSERT INTO rounds (id, room_id, number, size, theme, keyboard, secret, nonce, commitment,
    opened_ms, minutes, remaining_ms, is_ended_early, deadline_ms, ended_ms, guess_count, day)
SELECT 'GAM' || key || d, 'ROM' || key || 0, d + 1, 'normal', 'fruits',
    '0 1 2 3 4 5 6 7 8 9 10 11', '0 1 2 3 4', key, key, {past_ms}, 20, 0, false, {tomorrow_ms} + n,
    CASE WHEN d = 0 OR n % 10 > 1 THEN {past_ms} END, 5, CASE WHEN is_private THEN {day} + d END
FROM numbers, digits WHERE d < 2 ORDER BY n, d;
INSERT INTO guesses (job_id, round_id, player_id, emoji_ids, points, seq, is_counted, request_id)
SELECT 'JOB' || key || d, 'GAM' || key || (d / 5), 'PLR' || key || 0, '0 1 2 10 ' || d, 10 * d,
    {past_ms} * 1000 + d, true, key || ':' || d
FROM numbers, digits ORDER BY n, d;
INSERT INTO standings (round_id, player_id, guess_count, best_points, first_seq)
SELECT 'GAM' || key || d, 'PLR' || key || 0, 5, 90, {past_ms} * 1000
FROM numbers, digits WHERE d < 2 ORDER BY n, d;
INSERT INTO leaderboards (player_id, chat_id, week, wins, stars)
SELECT 'PLR' || key || 0, 'CHT' || key || 0, 0, 1, 3 FROM numbers;
INSERT INTO daily_members (chat_id, player_id, room_id, opened_ms, renewed_ms)
SELECT 'CHT' || key || 0, 'PLR' || key || 0, 'ROM' || key || 0, {past_ms}, {past_ms}
FROM numbers WHERE NOT is_private;
"""
"""Each room has two rounds of five guesses. Half are private, and a fifth have an open round."""


async def fill(
    database_url: str, room_count: int = LARGE_ROOM_COUNT, *, analyzes: bool = True
) -> None:
    """Add rooms that last played ten days ago. ``analyzes`` does what autovacuum would do later."""
    now_ms = time.time_ns() // 1_000_000
    past_ms = now_ms - 10 * DAY_MS
    script = _FILL.format(
        rooms=room_count,
        prefix=ids.encode((past_ms - ids.EPOCH_MS) << 22)[:4],  # IDs begin with their time
        past_ms=past_ms,
        tomorrow_ms=now_ms + DAY_MS,
        day=day_of(past_ms),
    )
    url = sa.make_url(database_url)
    if url.get_backend_name() == "sqlite":
        with closing(sqlite3.connect(str(url.database))) as sqlite:
            sqlite.executescript(f"BEGIN; {script} COMMIT;")
        return
    postgres = await asyncpg.connect(database_url)
    try:
        await postgres.execute("SET session_replication_role = replica")  # skips foreign key checks
        await postgres.execute(script)
        await postgres.execute("SELECT pg_stat_force_next_flush()")  # or the rows would count twice
        if analyzes:
            await postgres.execute("VACUUM ANALYZE")
    finally:
        await postgres.close()
