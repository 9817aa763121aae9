"""The HTTP server, the Mini App and the console."""
