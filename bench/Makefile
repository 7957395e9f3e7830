# Builds what the benchmark runs, and runs it; the Makefile of the repository calls this one.
#
#   make -C bench              build; PROFILE=checked builds with debug assertions, only to see that it builds
#   make -C bench run          build and measure; ARGS="--rounds 3 --only failover" goes to run.py

ROOT := $(abspath $(dir $(lastword $(MAKEFILE_LIST)))/..)
TARGET := $(or $(CARGO_TARGET_DIR),$(ROOT)/target)
# Only programs of the release profile are measured, so others have a folder of their own.
BUILD = $(ROOT)/build/bench$(if $(filter-out release,$(PROFILE)),-$(PROFILE))
CARGO ?= cargo
PYTHON ?= python3
PROFILE ?= release
# As in the Makefile of the repository: with the words of its other builds, cargo does not build the engine again.
ENGINE := $(if $(filter checked,$(PROFILE)),--workspace --all-features --profile checked,--profile $(PROFILE) -p libraft-engine)
CFLAGS ?= -O2 -g
WARNINGS := -std=c11 -Wall -Wextra -Werror

.PHONY: all peers run clean library

all: $(BUILD)/floor $(BUILD)/bench-node $(BUILD)/bench-callers $(BUILD)/bench-scale $(BUILD)/bench-node-rust

peers:
	$(CARGO) build --quiet --locked --release --manifest-path $(ROOT)/bench/peers/raft-rs/Cargo.toml --target-dir $(TARGET)/peers
	cp $(TARGET)/peers/release/raft-rs-node $(BUILD)
	go build -C $(ROOT)/bench/peers/go -o $(BUILD)/ ./etcd ./etcd-raft

run: all
	$(PYTHON) $(ROOT)/bench/run.py --bin $(BUILD) $(ARGS)

clean:
	rm -rf $(BUILD) $(ROOT)/bench/out/data

$(BUILD)/floor: $(ROOT)/bench/floor/floor.c
	@mkdir -p $(BUILD)
	$(CC) $(WARNINGS) $(CFLAGS) $< -o $@

$(BUILD)/bench-node $(BUILD)/bench-callers $(BUILD)/bench-scale: $(BUILD)/bench-%: $(ROOT)/bench/node/%.c library
	@mkdir -p $(BUILD)
	$(CC) $(WARNINGS) $(CFLAGS) -I$(ROOT)/include $< $(TARGET)/$(PROFILE)/libraft.a -o $@ -lpthread -ldl -lm

$(BUILD)/bench-node-rust: library
	@mkdir -p $(BUILD)
	$(CARGO) build --quiet $(ENGINE) --example bench_node
	cp $(TARGET)/$(PROFILE)/examples/bench_node $@

# Cargo knows best whether there is something to do.
library:
	@$(MAKE) --no-print-directory -C $(ROOT) library PROFILE=$(PROFILE)
