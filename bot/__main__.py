"""``python -m bot`` is ``codemojex``."""

from bot.cli.main import main

main()
