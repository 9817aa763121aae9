"""Background workers for scoring, message delivery and maintenance."""
