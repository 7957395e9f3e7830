# The key-value server in C. `make` builds it into build/ at the root of the tree, from the libraft.a that
# `make library` left; `make test` tests the parts that need no library, under the sanitizers.

ROOT := $(abspath ../..)
TARGET := $(or $(CARGO_TARGET_DIR),$(ROOT)/target)
BUILD := $(ROOT)/build
LIBRARY ?= $(TARGET)/release/libraft.a
.DEFAULT_GOAL := all
include $(ROOT)/examples/library.mk

CFLAGS ?= -O2 -g
STRICT := -std=c11 -D_POSIX_C_SOURCE=200809L -Wall -Wextra -Werror -I$(ROOT)/include
SANITIZE := -O1 -g -fsanitize=address,undefined -fno-sanitize-recover=all -fno-omit-frame-pointer
SYSTEM := -lpthread -ldl -lm

.PHONY: all test sanitized

all: $(BUILD)/kv-c

$(BUILD)/kv-c: $(wildcard *.[ch]) $(wildcard $(ROOT)/include/raft/*.h) $(LINKED)
	@mkdir -p $(BUILD)
	$(CC) $(STRICT) $(CFLAGS) *.c $(LIBRARY) -o $@ $(SYSTEM)

# The whole server under the sanitizers. RAFT_KV_C=build/kv-c-sanitized makes the tests of processes use it.
sanitized: $(LIBRARY)
	@mkdir -p $(BUILD)
	$(CC) $(STRICT) $(SANITIZE) *.c $(LIBRARY) -o $(BUILD)/kv-c-sanitized $(SYSTEM)

$(BUILD)/test-kv-c: $(wildcard *.[ch] tests/*)
	@mkdir -p $(BUILD)
	$(CC) $(STRICT) $(SANITIZE) bytes.c commands.c resp.c store.c tests/test_kv.c -o $@

test: $(BUILD)/test-kv-c
	$(BUILD)/test-kv-c
