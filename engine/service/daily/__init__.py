"""The daily puzzle and the result digests sent to groups."""
