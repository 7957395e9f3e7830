# libraft: an embeddable Raft engine with bindings for many languages.
#
# In a fresh clone, `make test` and `make demo` require Rust, C and C++ compilers, Python 3 and make. The tests install
# their Python packages into .venv. `make test-all` installs any additional tools that it needs.

SHELL := bash
ROOT := $(CURDIR)
TARGET := $(or $(CARGO_TARGET_DIR),$(ROOT)/target)
CARGO ?= cargo
PYTHON ?= python3
VENV := $(ROOT)/.venv
VENV_PYTHON := $(VENV)/bin/python
PYTEST := $(VENV_PYTHON) -m pytest
# Extend PATH only once, even in a recursive make, because cargo rebuilds the Python package when PATH changes.
ifeq ($(findstring $(ROOT)/.tools/bin:,$(PATH)),)
export PATH := $(ROOT)/.tools/bin:$(PATH)
endif

# Applications use the release profile. Tests use the `checked` profile, which is optimized but keeps all debug
# assertions. `checked` builds always select the whole workspace, because cargo rebuilds the engine for each distinct
# feature set.
PROFILE ?= release
CHECKED := --workspace --all-features --profile checked
# Including the examples also enables the features required by the dev-dependencies.
BUILD_CHECKED := $(CHECKED) --lib --bins --examples
BUILD_LIBRARY := $(if $(filter checked,$(PROFILE)),$(BUILD_CHECKED),--profile $(PROFILE) -p raft-ffi -p raftctl)
BUILD_DRIVER := $(if $(filter checked,$(PROFILE)),$(BUILD_CHECKED),--profile $(PROFILE) -p raft-tests --bin bindings-driver)
BUILT := $(TARGET)/$(if $(filter dev,$(PROFILE)),debug,$(PROFILE))
SHARED := $(if $(filter Darwin,$(shell uname -s)),dylib,so)
PROCESSORS = $(shell getconf _NPROCESSORS_ONLN)

LIST_TARGETS := awk -F':.*\#\# ' '/^[a-z-]+:.*\#\# / { printf "  make %-12s %s\n", $$1, $$2 }'

.DEFAULT_GOAL := help

.PHONY: help help-all test test-all check demo fmt lint header library install uninstall examples python venv \
    clean

help: ## List the everyday targets
	@$(LIST_TARGETS) Makefile

help-all: ## List all targets, including test suites, campaigns, benchmarks and packaging
	@for file in $(MAKEFILE_LIST); do echo "$$file"; $(LIST_TARGETS) "$$file"; done

test: ## Run the main test suites (select steps with STEPS="unit sim")
	@$(PYTHON) tests/run.py $(STEPS)

test-all: ## Run `make test` plus linters, longer tests and tests that need other tools
	@$(PYTHON) tests/run.py $(or $(STEPS),--all)

check: ## Run clippy, engine unit tests and 300 simulator seeds (under three minutes)
	@$(PYTHON) tests/run.py --quick

# The demo should start quickly, so it skips optimization, installs only the packages that it imports, and builds most
# language drivers while it is running.
demo: ## Run a group with servers in several languages, and kill its leader
	@echo "--- building the library and the Python package, unoptimized (about two minutes the first time)"
	@$(CARGO) build --quiet --profile demo -p raft-ffi -p raft-python -p raftctl -p raft-tests --lib --bin raftctl --bin bindings-driver
	@raft-ffi/install/library.sh "$(TARGET)/demo"
	@cp -r python/raft_engine "$(TARGET)/demo" && rm -f "$(TARGET)"/demo/raft_engine/_native.*.so
	@cp "$(TARGET)/demo/lib_native.$(SHARED)" "$(TARGET)/demo/raft_engine/_native.abi3.so"
	@$(MAKE) --silent --no-print-directory -C bindings BUILT="$(TARGET)/demo" $(ROOT)/build/bindings/driver-c
	@$(PYTHON) -m venv build/demo
	@build/demo/bin/python -m pip install --quiet --disable-pip-version-check -c tests/requirements.txt msgspec
	@PROFILE=demo PYTHONPATH="$(TARGET)/demo" build/demo/bin/python examples/demo.py

fmt: ## Format the sources in every language
	@tests/lint/run.sh --fix

lint: ## Check formatting and run the linters for every language (needs Go and Node.js)
	@tests/lint/run.sh
	$(CARGO) clippy --workspace --all-targets --all-features -- -D warnings

header: ## Generate the C headers and each binding's enums and structs from the C ABI
	$(CARGO) run --quiet -p raft-header

library: ## Build the C libraries and raftctl (PROFILE=checked enables debug assertions)
	@echo "--- building lib$(or $(LIBNAME),raft).so, lib$(or $(LIBNAME),raft).a and raftctl in $(BUILT) (several minutes the first time)"
	@$(CARGO) build --quiet $(BUILD_LIBRARY)
	@raft-ffi/install/library.sh "$(BUILT)"

install: ## Install the output of `make library` into PREFIX=/usr/local (does not build)
	@raft-ffi/install/install.sh install "$(BUILT)"

uninstall: ## Remove the files installed by `make install` (pass the same variables)
	@raft-ffi/install/install.sh uninstall "$(BUILT)"

examples: kv-c ## Build the C examples
	@echo "--- building the smaller C examples in build/examples/"
	@$(MAKE) --no-print-directory -C examples LIBRARY="$(BUILT)/libraft.a"

python: $(VENV)/ready ## Build the Python package into .venv
	@echo "--- building the Python package into .venv"
ifeq ($(PROFILE),checked)
	@$(CARGO) build --quiet $(BUILD_CHECKED)
	@# Python would prefer the module of another profile, which has the platform in its name.
	@rm -f python/raft_engine/_native.abi3-*.so
	@# Replace the module atomically, because a running test may have it loaded.
	@cp $(TARGET)/checked/lib_native.$(SHARED) python/$$$$.so && mv python/$$$$.so python/raft_engine/_native.abi3.so
	@echo $(ROOT)/python > $$($(VENV_PYTHON) -c 'import site; print(site.getsitepackages()[0])')/raft_engine.pth
else
	@cd python && VIRTUAL_ENV=$(VENV) $(VENV)/bin/maturin develop --quiet --profile $(PROFILE)
endif

# Used by the other Makefiles.
venv: $(VENV)/ready

$(VENV)/ready: tests/requirements.txt
	@echo "--- creating a virtual environment with maturin, pytest, redis-py and cargo-deny in .venv"
	@$(PYTHON) -m venv $(VENV)
	@$(VENV_PYTHON) -m pip install --quiet --disable-pip-version-check --no-compile -r tests/requirements.txt
	@touch $@

clean: ## Remove all build output, .venv and .tools
	rm -rf build dist lab/built $(VENV) .tools lab/tests/node_modules
	$(CARGO) clean --quiet

include tests/suites.mk tests/campaigns.mk bench/bench.mk release/release.mk
