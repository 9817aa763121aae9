"""The daily code and its digests."""
