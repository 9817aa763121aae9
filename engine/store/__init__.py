"""Database tables and queries. Query functions run in the caller's transaction."""
