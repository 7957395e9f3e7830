# Builds the helper programs of the system test into build/system. Invoked by `make system-test`.

ROOT := $(abspath ../..)
BUILD := $(ROOT)/build/system
BUILT ?= $(ROOT)/target/checked

.PHONY: all
all: $(BUILD)/member $(BUILD)/faults.so $(BUILD)/porcupine

$(BUILD)/member: member.cpp controls.h $(wildcard $(ROOT)/include/raft/*.h* $(ROOT)/include/raft/detail/*)
	@mkdir -p $(BUILD)
	$(CXX) -std=c++23 -g -Wall -Wextra -Werror -pthread -I$(ROOT)/include $< -L$(BUILT) -lraft -o $@

$(BUILD)/faults.so: faults.c controls.h
	@mkdir -p $(BUILD)
	$(CC) -O2 -Wall -Wextra -Werror -shared -fPIC $< -ldl -o $@

$(BUILD)/porcupine: $(wildcard porcupine/*)
	go build -C porcupine -buildvcs=false -o $@ .
