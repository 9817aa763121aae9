"""Rounds and guesses, and how players see them."""
