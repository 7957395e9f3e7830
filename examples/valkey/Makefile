# The Valkey module. `make` builds build/valkey/raft.so at the repository root, using the libraft.a from `make library`.
# `make test` and `make measure` require the Valkey binaries in PATH; tests/tools.sh installs them.

ROOT := $(abspath ../..)
TARGET := $(or $(CARGO_TARGET_DIR),$(ROOT)/target)
BUILD := $(ROOT)/build/valkey
LIBRARY ?= $(TARGET)/release/libraft.a
.DEFAULT_GOAL := all
include $(ROOT)/examples/library.mk
PYTHON ?= python3
PYTEST := $(ROOT)/.venv/bin/python -m pytest
export PATH := $(PATH):$(ROOT)/.tools/bin

CFLAGS ?= -O2 -g
STRICT := -std=c23 -D_GNU_SOURCE -Wall -Wextra -Wno-unused-parameter -Wpedantic -Werror -I$(ROOT)/include
# Valkey unloads its modules at exit while the library's threads are still running, so nodelete keeps the code mapped.
LINK = $(CC) $(STRICT) $(CFLAGS) -fPIC -shared -Wl,--exclude-libs,ALL,--gc-sections,-z,nodelete -o $@ $(filter %.c %.a,$^) -lpthread -ldl -lm
SOURCES := raft.c api.h $(wildcard $(ROOT)/include/raft/*.h) $(LINKED)
TIMED := raft_server_dispatch raft_server_start_group raft_group_propose_submit raft_group_read_barrier_submit

.PHONY: all test measure

all: $(BUILD)/raft.so

$(BUILD)/raft.so: $(SOURCES)
	@mkdir -p $(BUILD)
	$(LINK)

$(BUILD)/raft-timed.so: tests/stopwatch.c $(SOURCES)
	@mkdir -p $(BUILD)
	$(LINK) $(TIMED:%=-Wl,--wrap=%)

test: all
	@$(MAKE) --silent -C $(ROOT) venv
	@if command -v valkey-server >/dev/null; then $(PYTEST) tests; \
	else echo "not run: the tests of the Valkey module, because valkey-server is missing"; fi

measure: $(BUILD)/raft-timed.so
	PYTHONPATH=$(ROOT)/tests $(PYTHON) tests/measure.py
