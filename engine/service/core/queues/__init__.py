"""How chats and rooms map to the queues: groups, metadata, limits and pauses."""
