"""What chat admins control."""
