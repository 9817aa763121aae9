"""What all services share: the context, requests and the transactional outbox."""
