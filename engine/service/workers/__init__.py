"""What a worker process runs: scoring, delivery and maintenance."""
