"""Queries for game nights: the weekly schedules, the nights themselves, and their results."""
