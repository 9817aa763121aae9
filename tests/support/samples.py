"""A round and a reveal, for tests that need no servers."""

from engine.game.messages import PlayerSummary, RoundOver
from engine.game.model import Round
from engine.game.rules import SIZES
from engine.game.themes import THEMES
from engine.ids import PlayerId, RoomId, RoundId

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
PLAYER_ID = PlayerId("PLR00000000001")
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
