"""Plays guesses that are spelled in letters, whatever the round's code is."""

from engine.game.model import Account
from testbed.room import ANA, Room, score_all


async def spell(room: Room, letters: str) -> tuple[str, ...]:
    """Turn letters into emoji. The code is ``abcd``, and ``efgh`` are absent."""
    round_ = await room.round()
    absent = [emoji_id for emoji_id in round_.keyboard if emoji_id not in round_.secret]
    emoji = dict(zip("abcdefgh", round_.theme.emoji_of([*round_.secret, *absent]), strict=True))
    return tuple(emoji[letter] for letter in letters)


async def send(room: Room, guesses: str, player: Account = ANA) -> None:
    for letters in guesses.split():
        await room.post("".join(await spell(room, letters)), player)


async def play(room: Room, guesses: str) -> None:
    """Score guesses in one batch."""
    await send(room, guesses)
    await score_all(room.services)
