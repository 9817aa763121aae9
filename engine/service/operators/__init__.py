"""Status queries and actions for operators, shared by the CLI and the web console."""
