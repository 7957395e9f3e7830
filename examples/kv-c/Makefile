# The C key-value server. `make` builds it into build/ at the repository root, using the libraft.a from `make library`.
# `make test` runs unit tests with sanitizers on the parts that do not depend on the library.

ROOT := $(abspath ../..)
TARGET := $(or $(CARGO_TARGET_DIR),$(ROOT)/target)
BUILD := $(ROOT)/build
LIBRARY ?= $(TARGET)/release/libraft.a
.DEFAULT_GOAL := all
include $(ROOT)/examples/library.mk

CFLAGS ?= -O2 -g
STRICT := -std=c23 -D_POSIX_C_SOURCE=200809L -Wall -Wextra -Werror -I$(ROOT)/include
SANITIZE := -O1 -g -fsanitize=address,undefined -fno-sanitize-recover=all -fno-omit-frame-pointer
SYSTEM := -lpthread -ldl -lm

.PHONY: all test sanitized

all: $(BUILD)/kv-c

$(BUILD)/kv-c: $(wildcard *.[ch]) $(wildcard $(ROOT)/include/raft/*.h) $(LINKED)
	@mkdir -p $(BUILD)
	$(CC) $(STRICT) $(CFLAGS) *.c $(LIBRARY) -o $@ $(SYSTEM)

# Builds the whole server with sanitizers. Set RAFT_KV_C=build/kv-c-sanitized to use it in the multi-process tests.
sanitized: $(LIBRARY)
	@mkdir -p $(BUILD)
	$(CC) $(STRICT) $(SANITIZE) *.c $(LIBRARY) -o $(BUILD)/kv-c-sanitized $(SYSTEM)

$(BUILD)/test-kv-c: $(wildcard *.[ch] tests/*)
	@mkdir -p $(BUILD)
	$(CC) $(STRICT) $(SANITIZE) bytes.c commands.c resp.c store.c tests/test_kv.c -o $@

test: $(BUILD)/test-kv-c
	$(BUILD)/test-kv-c
