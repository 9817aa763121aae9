"""Measures speed and capacity. ``make bench`` runs this package."""
