"""A room, a round and a round-over message, for tests that need no servers."""

from engine.game.messages import GuessResult, PlayerSummary, RoundOver, ScoredGuess
from engine.game.model import Limits, Room, Round
from engine.game.rules import SIZES
from engine.game.themes import THEMES
from engine.ids import ChatId, PlayerId, RoomId, RoundId

FRUITS = THEMES["fruits"]
ROUND = Round(
    id=RoundId("GAM00000000001"),
    room_id=RoomId("ROM00000000001"),
    number=1,
    size=SIZES["easy"],
    theme=FRUITS,
    keyboard=FRUITS.emoji_ids[:8],  # 🍎 🍐 🍊 🍋 🍌 🍉 🍇 🍓
    secret=FRUITS.emoji_ids[:4],
    nonce="",
    commitment="",
    opened_ms=0,
    minutes=10,
    deadline_ms=600_000,
    remaining_ms=0,
)
BOARD_ID = 100
ROOM = Room(
    id=ROUND.room_id,
    chat_id=ChatId("CHT00000000001"),
    tg_chat_id=-1001,
    thread_id=0,
    title="Friends",
    is_private=False,
    has_topics=False,
    own_pause=None,
    forum_pause=None,
    paused_by_operator=False,
    is_unreachable=False,
    is_blocked=False,
    is_bot_admin=False,
    only_thread_id=None,
    plan=None,
    board_message_id=BOARD_ID,
    board_round_id=ROUND.id,
    board_sent_ms=1,
    channel_post_id=None,
    own_limits=Limits(),
    plan_limits=Limits(),
    language=None,
    is_language_chosen=False,
    is_zone_chosen=False,
)
PLAYER_ID = PlayerId("PLR00000000001")
SCORE = GuessResult(
    ScoredGuess(("🍎", "🍐", "🍊", "🍋"), 200, "Ana", PLAYER_ID), "scored", round_id=ROUND.id
)
OVER = RoundOver(
    reason="cracked",
    winner="Mira",
    secret=("🍎", "🍐", "🍊", "🍋"),
    guesses=9,
    duration_ms=240_000,
    players=(PlayerSummary("Mira", 3, 400), PlayerSummary("Ben", 6, 360)),
    next_size="normal",
    player_count=2,
    round_id=RoundId("RND00000000001"),
)
