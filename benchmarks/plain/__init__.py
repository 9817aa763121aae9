"""The bots that we compare Codemojex with: one game without a queue, on two libraries."""
