"""The two bots that Codemojex is compared with. Neither uses a job queue."""
