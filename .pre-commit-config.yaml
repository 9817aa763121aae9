# Runs the fast checks before each commit. Enable with `.venv/bin/pre-commit install`. The hooks use
# the tools in .venv, so their versions match the lock files. Biome is downloaded on first use.
minimum_pre_commit_version: "4.4"

repos:
  - repo: local
    hooks:
      - id: ruff-check
        name: style
        language: unsupported
        entry: .venv/bin/ruff check --force-exclude
        types_or: [python, pyi]

      - id: ruff-format
        name: format
        language: unsupported
        entry: .venv/bin/ruff format --check --force-exclude
        types_or: [python, pyi]

      - id: biome
        name: JavaScript
        language: unsupported
        entry: .venv/bin/python -m testbed.servers.biome check --error-on-warnings
        types: [javascript]
        pass_filenames: false

      - id: mypy
        name: types
        language: unsupported
        entry: .venv/bin/mypy
        types: [python]
        pass_filenames: false

      - id: import-contracts
        name: import contracts
        language: unsupported
        entry: .venv/bin/lint-imports
        types: [python]
        pass_filenames: false

      - id: compose-schema
        name: compose file
        language: unsupported
        entry: .venv/bin/check-jsonschema --builtin-schema vendor.compose-spec
        files: ^docker-compose\.yml$

      - id: large-files
        name: no file over 512 kB
        language: unsupported
        entry: bash -c 'large=$(find "$@" -type f -size +512k); [ -z "$large" ] || { echo "$large"; exit 1; }' --
