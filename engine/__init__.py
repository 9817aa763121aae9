"""The engine: IDs, queues, game rules, storage and services. Independent of Telegram."""
