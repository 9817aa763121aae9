"""The Bot API client, with rate limiting, retries and response caching."""
