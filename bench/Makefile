# Builds and runs the benchmarks. Invoked by the top-level Makefile.
#
#   make -C bench              build; PROFILE=checked enables debug assertions and is only useful as a build check
#   make -C bench run          build and measure; ARGS="--rounds 3 --only failover" is passed to run.py

ROOT := $(abspath $(dir $(lastword $(MAKEFILE_LIST)))/..)
TARGET := $(or $(CARGO_TARGET_DIR),$(ROOT)/target)
# Only release builds are measured, so other profiles use a separate directory.
BUILD = $(ROOT)/build/bench$(if $(filter-out release,$(PROFILE)),-$(PROFILE))
CARGO ?= cargo
PYTHON ?= python3
PROFILE ?= release
# Use the same cargo arguments as the top-level Makefile to avoid rebuilding the engine.
ENGINE := $(if $(filter checked,$(PROFILE)),--workspace --all-features --profile checked,--profile $(PROFILE) -p libraft-engine)
CFLAGS ?= -O2 -g
WARNINGS := -std=c23 -Wall -Wextra -Werror

.PHONY: all peers run clean library

all: $(BUILD)/floor $(BUILD)/bench-node $(BUILD)/bench-callers $(BUILD)/bench-scale $(BUILD)/bench-node-rust

peers:
	$(CARGO) build --quiet --locked --release --manifest-path $(ROOT)/bench/peers/raft-rs/Cargo.toml --target-dir $(TARGET)/peers
	cp $(TARGET)/peers/release/raft-rs-node $(BUILD)
	go build -C $(ROOT)/bench/peers/go -o $(BUILD)/ ./dragonboat ./etcd ./etcd-raft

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

# Always runs, because cargo decides whether anything needs to be rebuilt.
library:
	@$(MAKE) --no-print-directory -C $(ROOT) library PROFILE=$(PROFILE)
