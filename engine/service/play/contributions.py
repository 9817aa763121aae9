"""Computes how much each player helped to narrow down the code."""

import asyncio
from dataclasses import replace

from engine.game.messages import Contribution, OutgoingMessage, RoundOver
from engine.game.narrowing import PlayedGuess, measure_halvings
from engine.game.rules import find_size
from engine.ids import PlayerId
from engine.service.core.context import Services
from engine.service.play.miniapp_views import MAX_LISTED_GUESSES
from engine.store.guesses import list_oldest_guesses
from engine.store.outbox import save_content


async def add_contributions(services: Services, message: OutgoingMessage) -> OutgoingMessage:
    """Add players' contributions to a reveal. Other messages are returned unchanged.

    This takes a few milliseconds, so it runs outside the transaction that ends the round. The
    result is saved in the outbox for retries.
    """
    over = message.content
    if not isinstance(over, RoundOver) or over.contributions:
        return message
    async with services.database.reading() as sql:
        listed = await list_oldest_guesses(sql, over.round, MAX_LISTED_GUESSES)
    names = {guess.player: guess.name for guess in listed}
    guesses = [PlayedGuess(guess.player, guess.codes, guess.points) for guess in listed]
    size = find_size(len(over.secret))
    halvings = await asyncio.to_thread(measure_halvings, size, guesses)
    total = sum(halvings.values())
    contributions = []
    for player in sorted(halvings, key=lambda player: -halvings[player]):
        percent = round(100 * halvings[player] / total)
        contributions.append(Contribution(names[player], percent, player=PlayerId(player)))
    message = replace(message, content=replace(over, contributions=tuple(contributions)))
    if contributions:
        async with services.database.autocommit() as sql:
            await save_content(sql, message)
    return message
