"""Process startup and shutdown: Redis and database connections, queues and logging."""
