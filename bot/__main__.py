"""Entry point for ``python -m bot``, which is equivalent to the ``codemojex`` command."""

from bot.cli.main import main

main()
