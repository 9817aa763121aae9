"""Entry point for ``python -m bot.cli``, which is equivalent to ``codemojex``."""

from bot.cli.main import main

main()
