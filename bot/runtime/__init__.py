"""Starts a process: its servers, queues and logs."""
