"""Two minimal bots to compare Codemojex with: a plain one, and one with an ordinary job queue."""
