# Builds and tests the Go, Java and Node.js bindings. Run `make bindings` in the repository root to build the library
# first.
#
# A language whose toolchain is not installed is reported and skipped.

ROOT := $(abspath ..)
TARGET := $(or $(CARGO_TARGET_DIR),$(ROOT)/target)
BUILT ?= $(TARGET)/release
BUILD := $(ROOT)/build/bindings

LIBRARY := $(BUILT)/libraft.a $(BUILD)/of-$(notdir $(BUILT))
HEADERS := $(wildcard $(ROOT)/include/raft/*.h* $(ROOT)/include/raft/*/*)
STRICT := -O2 -g -Wall -Wextra -Wno-unused-parameter -Werror -fPIC -I$(ROOT)/include
SYSTEM := -lpthread -ldl -lm

# Go finds the library as it would on a user's machine.
INSTALLED := $(BUILD)/installed
export PKG_CONFIG_PATH := $(INSTALLED)/lib/pkgconfig
export LD_LIBRARY_PATH := $(INSTALLED)/lib:$(LD_LIBRARY_PATH)

JDK := $(patsubst %/bin/javac,%,$(realpath $(shell command -v javac)))
NODE_HEADERS := $(patsubst %/node_api.h,%,$(firstword $(wildcard \
    $(shell node -p 'require("path").resolve(process.execPath, "../../include/node/node_api.h")' 2>/dev/null) \
    /usr/include/node/node_api.h)))
OS := $(shell uname -s | tr A-Z a-z)
IS_X86 := $(filter x86_64 amd64,$(shell uname -m))
MUSL := $(if $(findstring musl,$(shell $(CC) -dumpmachine)),-musl)
JAVA_SYSTEM := $(OS)-$(if $(IS_X86),amd64,aarch64)$(MUSL)
NODE_SYSTEM := $(OS)-$(if $(IS_X86),x64,arm64)$(MUSL)
# An addon resolves Node.js symbols at load time, from the executable that loads it.
OF_THE_HOST := $(if $(filter darwin,$(OS)),-undefined dynamic_lookup)

LACKS_go := $(if $(shell command -v go),$(if $(shell command -v pkg-config),,pkg-config),go)
LACKS_java := $(if $(JDK),$(if $(shell command -v mvn),,maven),javac)
LACKS_node := $(if $(shell command -v node),$(if $(NODE_HEADERS),,node_api.h),node)
ALL := go java node
PRESENT := $(foreach language,$(ALL),$(if $(LACKS_$(language)),,$(language)))
MISSING := $(filter-out $(PRESENT),$(ALL))

JNI := java/target/native/native/$(JAVA_SYSTEM)/libraftjni.so
ADDON := node/prebuilds/$(NODE_SYSTEM)/libraft.node
DRIVERS := $(ROOT)/tests/bindings
FRAGMENTS := $(ROOT)/.venv/bin/python -m pytest $(ROOT)/tests/fragments

.PHONY: all test drivers missing $(ALL) $(ALL:%=test-%) $(ALL:%=driver-%)

all: missing $(PRESENT)

missing:
	@$(foreach language,$(MISSING),echo "not run: the binding for $(language), because $(LACKS_$(language)) is missing";)

test: missing $(PRESENT:%=test-%)

# This stamp file forces a relink when the build profile changes.
$(BUILD)/of-%:
	@mkdir -p $(BUILD)
	@rm -f $(BUILD)/of-*
	@touch $@

# Test drivers: the same program in each language, whose behavior tests/bindings compares.
drivers: $(BUILD)/driver-c $(BUILD)/driver-cpp $(PRESENT:%=driver-%)

$(BUILD)/driver-c: $(DRIVERS)/c/driver.c $(HEADERS) $(LIBRARY)
	@mkdir -p $(BUILD)
	$(CC) -std=gnu23 $(STRICT) $< $(BUILT)/libraft.a $(SYSTEM) -o $@

$(BUILD)/driver-cpp: $(DRIVERS)/cpp/driver.cpp $(HEADERS) $(LIBRARY)
	@mkdir -p $(BUILD)
	$(CXX) -std=c++23 $(STRICT) $< $(BUILT)/libraft.a $(SYSTEM) -o $@

# ---- Go ----

$(INSTALLED)/lib/libraft.so: $(LIBRARY)
	@PREFIX=$(INSTALLED) $(ROOT)/raft-ffi/install/install.sh install $(BUILT) > /dev/null

go: $(INSTALLED)/lib/libraft.so
	cd go && go vet ./...

test-go: go
	test -z "$$(gofmt -l go)"
	cd go && go test -race ./...
	cd go && CGO_ENABLED=0 go build . 2>&1 | grep -q "undefined: needs_cgo"
	$(FRAGMENTS) -k test_go_

driver-go: go
	cd $(DRIVERS)/go && go vet . && go build -o $(BUILD)/driver-go .

# ---- Java ----

$(JNI): java/src/main/native/raft_jni.c $(HEADERS) $(LIBRARY)
	@mkdir -p $(@D)
	$(CC) -std=gnu23 -shared $(STRICT) -I$(JDK)/include -I$(JDK)/include/$(OS) $< $(BUILT)/libraft.a $(SYSTEM) -o $@

java: $(JNI)
	cd java && mvn -B -ntp -q package -DskipTests

test-java: $(JNI)
	cd java && mvn -B -ntp -q verify
	$(FRAGMENTS) -k test_java_

driver-java: java
	@mkdir -p $(BUILD)/driver-java
	javac -Xlint:all -Werror -cp java/target/classes -d $(BUILD)/driver-java $(DRIVERS)/java/Driver.java

# ---- Node.js ----

$(ADDON): $(wildcard node/src/*) $(HEADERS) $(LIBRARY)
	@mkdir -p $(@D)
	$(CC) -std=gnu23 -shared $(OF_THE_HOST) $(STRICT) -I$(NODE_HEADERS) $(filter %.c,$^) $(BUILT)/libraft.a $(SYSTEM) -o $@

node: $(ADDON)

test-node: $(ADDON)
	cd node && npm test --silent
	$(FRAGMENTS) -k test_js_

driver-node: $(ADDON)
