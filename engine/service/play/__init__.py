"""Gameplay services: round lifecycle, guess submission and read-only views."""
