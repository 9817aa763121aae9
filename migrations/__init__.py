"""Database migrations and the code that applies them."""
