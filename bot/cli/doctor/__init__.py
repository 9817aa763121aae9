"""The ``doctor`` command. Each module has the checks for one part of an installation."""
