"""Use cases for players, admins and operators, and the background workers."""
