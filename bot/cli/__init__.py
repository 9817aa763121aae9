"""The ``codemojex`` command."""

import gc

# By default, a sixth of the start-up time goes to searching the imported modules for garbage.
gc.set_threshold(20_000)
