# Two commands do it all: `make play` and `make test`.
PYTHON ?= python3
BIN := .venv/bin
DATA ?= .data
CORES ?= 2
ROUNDS ?= 30
BENCH ?=
PIP = $(BIN)/python -m pip install --quiet --disable-pip-version-check
LOCK = uv pip compile --universal --generate-hashes --no-emit-index-url
GAME := .venv/.game
TOOLS := .venv/.tools

# Libraries are compiled when they are first used. Without cached bytecode, each start of a process
# takes three times as long, and the tests start many.
unexport PYTHONDONTWRITEBYTECODE

.DEFAULT_GOAL := help
.PHONY: help setup tools play test check lint types contracts flood chaos soak bench screens lock clean

help: ## Show these commands
	@grep -E '^[a-z]+:.*##' $(MAKEFILE_LIST) | sed 's/:.*## /\t/' | expand -t 12

$(GAME): requirements.lock requirements-build.lock pyproject.toml
	@$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 11))' || \
		{ echo "needs Python 3.11 or newer: make $(MAKECMDGOALS) PYTHON=python3.12" >&2; exit 1; }
	@echo "Installing the game into .venv, only this once: 130 MB, a minute or two ..."
	@$(PYTHON) -m venv .venv
	@$(PIP) --no-compile --require-hashes -r requirements.lock -r requirements-build.lock
	@$(PIP) --no-deps --no-build-isolation --editable .
	@touch $@

$(TOOLS): $(GAME) requirements-dev.lock
	@echo "Installing tools for tests and checks, only this once: 350 MB, two or three minutes ..."
	@$(PIP) --require-hashes -r requirements-dev.lock
	@touch $@

setup: $(GAME) ## Install the game and the bot into .venv

tools: $(TOOLS) ## Install the tools for tests and checks, too

play: $(GAME) ## Play the game on this machine
	@$(BIN)/codemojex play --data-dir $(DATA)

test: $(TOOLS) ## Run all tests
	$(BIN)/python -m pytest -n $(CORES) --dist worksteal

check: test lint types contracts ## Check everything that CI checks

lint: $(TOOLS) ## Check style and format
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .

types: $(TOOLS) ## Check types
	$(BIN)/mypy

contracts: $(TOOLS) ## Check which packages import which
	$(BIN)/lint-imports

flood: $(TOOLS) ## Flood a room, and measure how long other rooms wait
	$(BIN)/python -m pytest -p no:randomly tests/lanes/test_fairness.py
	$(BIN)/python -m tests.flood

chaos: $(TOOLS) ## Play ROUNDS rounds while processes and servers are killed
	$(BIN)/python -m tests.chaos --rounds $(ROUNDS)

soak: $(TOOLS) ## Compare the queue with a model over 100,000 random steps
	$(BIN)/python -m tests.lanes.soak --steps 100000

bench: $(TOOLS) ## Measure speed and capacity
	$(BIN)/python -m benchmarks $(BENCH)

screens: $(TOOLS) ## Take the pictures in docs/screens (needs Chromium)
	$(BIN)/python -m tests.page.screens
	$(BIN)/python -m tests.page.console_screens
	$(BIN)/python -m tests.telegram.screens

lock: ## Update the lock files (needs uv)
	$(LOCK) pyproject.toml -o requirements.lock
	$(LOCK) pyproject.toml --group dev -o requirements-dev.lock
	$(LOCK) --group build -o requirements-build.lock

clean: ## Delete .venv, caches and the data of games
	rm -rf .venv .data .mypy_cache .ruff_cache .pytest_cache dist
