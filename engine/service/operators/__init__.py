"""What operators see and change, in the CLI and the console."""
