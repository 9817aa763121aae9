"""The page of a room: in a browser on this machine, and inside Telegram as a Mini App."""
