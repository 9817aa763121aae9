"""The ``codemojex`` command."""
