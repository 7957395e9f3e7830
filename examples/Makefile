# The single-file examples. `make` builds them into build/examples at the repository root, using the libraft.a from
# `make library`. `make test` runs them and checks that they recover from being killed.

ROOT := $(abspath ..)
TARGET := $(or $(CARGO_TARGET_DIR),$(ROOT)/target)
BUILD := $(ROOT)/build/examples
LIBRARY ?= $(TARGET)/release/libraft.a
.DEFAULT_GOAL := all
include $(ROOT)/examples/library.mk
PYTEST := $(ROOT)/.venv/bin/python -m pytest

CFLAGS ?= -O2 -g
STRICT := -std=c23 -Wall -Wextra -Wno-unused-parameter -Wpedantic -Werror -I$(ROOT)/include
HAS_SQLITE := $(shell $(CC) -E -include sqlite3.h -x c /dev/null >/dev/null 2>&1 && echo yes)
PROGRAMS := counter jobs standby $(if $(HAS_SQLITE),sqlite)
TESTS := jobs $(if $(HAS_SQLITE),sqlite sqlite_files)

.PHONY: all test large-state

all: $(PROGRAMS:%=$(BUILD)/%)
	@$(if $(HAS_SQLITE),,echo "not run: the example with SQLite, because sqlite3.h is missing")

$(BUILD)/sqlite $(BUILD)/test-sqlite $(BUILD)/test-sqlite_files: LIBRARIES := -lsqlite3

$(BUILD)/%: %.c $(wildcard $(ROOT)/include/raft/*.h) $(LINKED)
	@mkdir -p $(BUILD)
	$(CC) $(STRICT) $(CFLAGS) $< $(LIBRARY) $(LIBRARIES) -o $@ -lpthread -ldl -lm

# Test programs include the source of their example.
$(BUILD)/test-%: tests/%.c $(PROGRAMS:%=%.c) $(wildcard $(ROOT)/include/raft/*.h) $(LINKED)
	@mkdir -p $(BUILD)
	$(CC) $(STRICT) $(CFLAGS) $< $(LIBRARY) $(LIBRARIES) -o $@ -lpthread -ldl -lm

test: all $(TESTS:%=$(BUILD)/test-%)
	$(BUILD)/test-jobs
	@$(MAKE) --silent -C $(ROOT) venv
	CC="$(CC)" BUILD="$(BUILD)" $(PYTEST) tests

large-state: $(BUILD)/test-sqlite_files
	@$(MAKE) --silent -C $(ROOT) venv
	MEGABYTES=$(or $(MEGABYTES),4096) BUILD="$(BUILD)" $(PYTEST) -s tests/test_files.py
