# libraft: a Raft engine that programs in many languages embed.
#
# From a fresh clone, `make test` and `make demo` need Rust, compilers for C and C++, Python 3 and make. The tests
# install their Python packages into .venv. `make test-all` installs the other programs that it needs.

SHELL := bash
ROOT := $(CURDIR)
TARGET := $(or $(CARGO_TARGET_DIR),$(ROOT)/target)
CARGO ?= cargo
PYTHON ?= python3
VENV := $(ROOT)/.venv
VENV_PYTHON := $(VENV)/bin/python
PYTEST := $(VENV_PYTHON) -m pytest
# Only once, also if one make calls another: cargo builds the Python package again when PATH changes.
ifeq ($(findstring $(ROOT)/.tools/bin:,$(PATH)),)
export PATH := $(ROOT)/.tools/bin:$(PATH)
endif

# Hosts get the release profile. Tests use the profile `checked`: optimised, with every debug assertion. Its
# builds always name the whole workspace, because cargo builds the engine again for every other set of features.
PROFILE ?= release
CHECKED := --workspace --all-features --profile checked
# With the examples, it takes the features of the tests' dependencies, too.
BUILD_CHECKED := $(CHECKED) --lib --bins --examples
BUILD_LIBRARY := $(if $(filter checked,$(PROFILE)),$(BUILD_CHECKED),--profile $(PROFILE) -p raft-ffi -p raftctl)
BUILD_DRIVER := $(if $(filter checked,$(PROFILE)),$(BUILD_CHECKED),--profile $(PROFILE) -p raft-tests --bin bindings-driver)
BUILT := $(TARGET)/$(if $(filter dev,$(PROFILE)),debug,$(PROFILE))
SHARED := $(if $(filter Darwin,$(shell uname -s)),dylib,so)
PROCESSORS = $(shell getconf _NPROCESSORS_ONLN)
OLDEST_RUST := $(shell sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
SEEDS ?= 10000
KILLS ?= 200
FAILOVERS ?= 50
LOSSES ?= 1000
ROUNDS ?= 10
MINUTES ?= $(if $(filter soak,$(MAKECMDGOALS)),60,10)
DECODERS ?= $(notdir $(wildcard fuzz/corpus/*))

.DEFAULT_GOAL := help
.PHONY: help test test-all test-unix check demo build sim exhaustive torture bench bench-python bench-languages kills witness backup locks losses kubernetes large-state fuzz hostile mutants fmt lint header library install uninstall abi \
    deny kv-c examples python wheel wheels mypy pytests gunicorn scheduler event-loops churn fragments patroni patroni-behaviours patroni-failovers bindings \
    soak release test-release stamp site monitoring bench-peers cross oldest-rust workflows lab wasm picture browser lab-budgets runtimes venv tools clean

help: ## Lists the targets
	@sed -n 's/^\([a-z-]*\):.*## \(.*\)/\1|\2/p' $(MAKEFILE_LIST) | awk -F'|' '{ printf "  make %-14s %s\n", $$1, $$2 }'

test: ## Tests the engine, the simulator, the C ABI, C++, Python and raftctl; STEPS="unit sim" takes some steps
	@$(PYTHON) tests/run.py $(STEPS)

test-all: ## Also runs the lints, the longer samples, and what needs other programs: Go, Java, Node.js, Valkey, Patroni, Chromium
	@$(PYTHON) tests/run.py $(or $(STEPS),--all)

test-unix: ## Runs the tests that need nothing of Linux: the engine with real files and sockets, and a program in C
	$(CARGO) test $(CHECKED) --no-fail-fast --lib --test servers
	@$(MAKE) --no-print-directory library PROFILE=checked
	@mkdir -p build && rm -rf build/host-data
	$(CC) -Iinclude tests/runtimes/host.c -L"$(TARGET)/checked" -lraft -Wl,-rpath,"$(TARGET)/checked" -o build/host
	test "$$(build/host build/host-data)" = hello

check: ## Runs the checks for a change of the engine: format, lints, unit tests, 300 seeds (under three minutes)
	@$(PYTHON) tests/run.py --quick

# A person waits for the demo. So it is not optimised, installs only what it imports, and builds most languages while it runs.
demo: ## Runs one group with servers in several languages, and kills the leader: nothing is lost
	@echo "--- the library and the Python package, without optimisation; the first build takes about two minutes"
	@$(CARGO) build --quiet --profile demo -p raft-ffi -p raft-python -p raftctl -p raft-tests --lib --bin raftctl --bin bindings-driver
	@raft-ffi/install/library.sh "$(TARGET)/demo"
	@cp -r python/raft_engine "$(TARGET)/demo" && cp "$(TARGET)/demo/lib_native.$(SHARED)" "$(TARGET)/demo/raft_engine/_native.abi3.so"
	@$(MAKE) --silent --no-print-directory -C bindings BUILT="$(TARGET)/demo" $(ROOT)/build/bindings/driver-c
	@$(PYTHON) -m venv build/demo
	@build/demo/bin/python -m pip install --quiet --disable-pip-version-check -c tests/requirements.txt msgspec typing_extensions
	@PROFILE=demo PYTHONPATH="$(TARGET)/demo" build/demo/bin/python examples/demo.py

build: ## Builds all programs and tests with the profile that the tests use
	$(CARGO) build $(CHECKED) --all-targets

sim: ## Runs SEEDS=10000 seeds of the simulator; FLAGS go to raft-sim
	$(CARGO) run --quiet --profile sim -p libraft-sim -- --seeds $(SEEDS) --threads $(PROCESSORS) $(FLAGS)

exhaustive: ## Visits every state of some small worlds, or STATES=n of each (docs/design/exhaustive.md)
	RAFT_EXHAUSTIVE=$(or $(STATES),all) $(CARGO) test --quiet $(CHECKED) --lib exhaustive -- \
	    --test-threads=$(PROCESSORS) --nocapture

torture: ## Damages small directories at every place, or at one in STEP=n, and starts their group
	RAFT_TORTURE=$(or $(STEP),1) $(CARGO) test --quiet $(CHECKED) --lib torture -- --nocapture

bench: ## Measures against the floor; ARGS go to bench/run.py
	@$(MAKE) --no-print-directory -C bench run ARGS="$(ARGS)"

bench-python: python ## Measures hosts in Python beside the one in C, and PySyncObj
	@$(VENV_PYTHON) -m pip install --quiet --disable-pip-version-check pysyncobj==0.3.17
	@PATH="$(VENV)/bin:$$PATH" $(MAKE) --no-print-directory -C bench run ARGS="--python $(ARGS)"

bench-peers: ## Measures beside raft-rs, etcd's raft and etcd, and draws the chart of the README; needs Go
	@$(MAKE) --no-print-directory -C bench all peers
	$(PYTHON) bench/peers/run.py

bench-languages: ## Measures proposals in Python, Go, Java and Node.js beside those in C
	@$(MAKE) --no-print-directory PROFILE=release drivers
	@PROFILE=release $(VENV_PYTHON) tests/bindings/throughput.py

kills: examples ## Kills random servers under load KILLS=200 times, with each disk back end
	RAFT_TEST_KILLS=$(KILLS) RAFT_TEST_PAUSES=50 RAFT_TEST_LEADER_KILLS=100 $(CARGO) test $(CHECKED) --test processes kills:: -- \
	    --test-threads=1 --nocapture

soak: kv-c $(VENV)/ready ## Mixed load and faults for MINUTES=60: nothing is lost, and memory, descriptors and disk do not grow
	@tests/tools.sh redis-benchmark
	MINUTES=$(MINUTES) BUILT="$(BUILT)" $(PYTEST) -s tests/soak

witness: kv-c ## Two servers and a witness: FAULTS=1000 faults of real processes, then 10 GB and an outage of 1 GB (15 minutes)
	RAFT_TEST_WITNESS_FAULTS=$(or $(FAULTS),1000) RAFT_TEST_WITNESS_MEGABYTES=10000 RAFT_RAFTCTL="$(BUILT)/raftctl" \
	    $(CARGO) test $(CHECKED) --test processes witness:: -- --test-threads=1 --nocapture

backup: kv-c ## A backup of 1 GB under load, beside a plain copy of its bytes (3 minutes)
	RAFT_TEST_BACKUP_MEGABYTES=1000 $(CARGO) test $(CHECKED) --test processes backups:: -- --nocapture

kubernetes: kv-c $(VENV)/ready ## Checks the example for Kubernetes, and plays its life in network namespaces
	@$(VENV_PYTHON) examples/kubernetes/life.py "$(BUILT)" build/kv-c

losses: kv-c $(VENV)/ready ## The same with LOSSES=1000 random losses of processes, machines and volumes (about 40 minutes)
	@$(VENV_PYTHON) examples/kubernetes/life.py "$(BUILT)" build/kv-c --losses $(LOSSES) --restarts 20

locks: examples ## Coordination: 100 failovers, FAULTS=1000 faults of real processes, idle cost, writes, 1000 seeds (20 minutes)
	RAFT_TEST_SEEDS=0..1000 $(CARGO) test --quiet $(CHECKED) --lib simulation::locks -- --nocapture
	RAFT_TEST_MEASURE=1 RAFT_TEST_KILLS=100 RAFT_TEST_FAULTS=$(or $(FAULTS),1000) $(CARGO) test --release -p raft-tests \
	    --features processes --test processes locks:: -- --test-threads=1 --nocapture

large-state: library ## Sends a database of SQLite with MEGABYTES=4096 twice, with kills; needs ten times that in TMPDIR
	@$(MAKE) --no-print-directory -C examples large-state LIBRARY="$(BUILT)/libraft.a"

cross: $(VENV)/ready ## Builds for four kinds of Linux and for s390x, runs mixed groups, and checks macOS and FreeBSD (docs/reference/platforms.md)
	@release/tools.sh
	@PYTHONPATH=release $(PYTHON) tests/cross/build.py $(TARGETS)
	$(if $(TARGETS),,$(PYTEST) -s tests/cross)

release: ## Fills dist/ with the packages of all languages; PARTS="debian node" makes some again (release/README.md)
	@release/tools.sh
	@$(PYTHON) release/build.py $(PARTS)

test-release: $(VENV)/ready ## Checks dist/ with each registry's tools, and follows the tutorials with it; needs root
	@tests/tools.sh lintian debootstrap cmake pkg-config
	$(PYTEST) -s release

stamp: ## Copies the version and the address of the repository from Cargo.toml to the packages of other languages
	@$(PYTHON) release/stamp.py

site: wasm ## Builds the documentation, the references and the lab into build/site, as static files
	@$(MAKE) --no-print-directory python PROFILE=checked
	@tests/tools.sh doxygen
	@$(VENV_PYTHON) -m pip install --quiet --disable-pip-version-check -r site/requirements.txt
	@PYTHONPATH=tests $(VENV_PYTHON) site/build.py

monitoring: ## Tests the alert rules for Prometheus
	@tests/tools.sh promtool
	promtool test rules examples/monitoring/alerts.test.yml

oldest-rust: ## Checks the sources with the Rust that Cargo.toml names
	@tests/tools.sh oldest-rust
	PATH="$(ROOT)/.tools/rust-$(OLDEST_RUST)/bin:$$PATH" cargo check --quiet --locked --target-dir "$(TARGET)/oldest" --workspace --all-features

workflows: ## Checks the workflows for GitHub Actions
	@tests/tools.sh actionlint
	actionlint

fuzz: ## Fuzzes every decoder for MINUTES=10; DECODERS="message batch" takes some
	@tests/tools.sh c++
	@MINUTES=$(MINUTES) fuzz/run.sh $(DECODERS)

# It compares throughputs. So the servers are optimised as hosts get them, and keep every assertion.
hostile: ## Attacks real servers under load, each attack ROUNDS=10 times
	@$(MAKE) --no-print-directory kv-c PROFILE=sim
	RAFT_TEST_HOSTILE_ROUNDS=$(ROUNDS) $(CARGO) test $(CHECKED) --test processes hostile:: -- --test-threads=1 --nocapture

mutants: ## Breaks one rule at a time, and checks that a test notices; SHARD=i/n takes a part
	@$(PYTHON) tests/mutants/run.py $(if $(SHARD),--shard $(SHARD)) $(ARGS)

fmt: ## Formats the Rust sources
	$(CARGO) fmt --all

lint: ## Checks format and lints, with warnings as errors
	$(CARGO) fmt --all --check
	$(CARGO) clippy --workspace --all-targets --all-features -- -D warnings

header: ## Writes the headers for C, and the enums and structs of all languages, from the sources of the C ABI
	$(CARGO) run --quiet -p raft-header

library: ## Builds libraft.so, libraft-simulator.so, libraft.a and raftctl; PROFILE=checked builds them with debug assertions
	@echo "--- lib$(or $(LIBNAME),raft).so, lib$(or $(LIBNAME),raft).a and raftctl, in $(BUILT); the first build takes some minutes"
	@$(CARGO) build --quiet $(BUILD_LIBRARY)
	@raft-ffi/install/library.sh "$(BUILT)"

# For tests/library: libraft.so with longer structs, in a folder of its own.
.PHONY: grown
grown:
	@$(CARGO) build --quiet $(if $(filter checked,$(PROFILE)),$(BUILD_CHECKED),--profile $(PROFILE) -p raft-grown)
	@mkdir -p "$(BUILT)/grown" && ln -f "$(BUILT)/libraft_grown.a" "$(BUILT)/grown/libraft_ffi.a"
	@raft-ffi/install/library.sh "$(BUILT)/grown"

install: ## Installs what `make library` built, in PREFIX=/usr/local; it builds nothing
	@raft-ffi/install/install.sh install "$(BUILT)"

uninstall: ## Removes what `make install` installed with the same variables
	@raft-ffi/install/install.sh uninstall "$(BUILT)"

abi: ## Keeps the present C ABI as the one that later changes are compared with
	@raft-ffi/install/abi.sh keep

deny: $(VENV)/ready ## Checks origin, licences and known vulnerabilities of the dependencies
	@PATH="$(VENV)/bin:$$PATH" tests/deny.sh

kv-c: library ## Builds the key-value server in C
	@echo "--- the key-value server in C, in build/"
	@$(MAKE) --no-print-directory -C examples/kv-c LIBRARY="$(BUILT)/libraft.a"

examples: kv-c ## Builds the examples in C
	@echo "--- the smaller examples in C, in build/examples/"
	@$(MAKE) --no-print-directory -C examples LIBRARY="$(BUILT)/libraft.a"

python: $(VENV)/ready ## Builds the Python package into .venv
	@echo "--- the Python package, into .venv"
ifeq ($(PROFILE),checked)
	@$(CARGO) build --quiet $(BUILD_CHECKED)
	@cp $(TARGET)/checked/lib_native.$(SHARED) python/raft_engine/_native.abi3.so
	@echo $(ROOT)/python > $$($(VENV_PYTHON) -c 'import site; print(site.getsitepackages()[0])')/raft_engine.pth
else
	@cd python && VIRTUAL_ENV=$(VENV) $(VENV)/bin/maturin develop --quiet --profile $(PROFILE)
endif

wheel: $(VENV)/ready ## Builds a wheel of the Python package without optimisation, and installs and uses it
	@rm -rf build/wheel && mkdir -p build/wheel
	@cd python && $(VENV)/bin/maturin build --quiet --profile dev --out $(ROOT)/build/wheel
	@$(VENV_PYTHON) -m pip install --quiet --disable-pip-version-check --target build/wheel/installed build/wheel/*.whl
	@cd build/wheel/installed && $(VENV_PYTHON) -I -c 'import sys; sys.path.insert(0, "."); import raft_engine; \
	    raft_engine.Server; print("raft_engine", raft_engine.__version__, "from", raft_engine.__file__)'
	@PYTHONPATH=build/wheel/installed build/wheel/installed/bin/raftctl --version

wheels: wheel ## Installs the wheel into every CPython that is here, and tests it there
	@python/wheels.sh build/wheel

mypy: $(VENV)/ready ## Checks the types of the Python package
	@cd python && $(VENV_PYTHON) -m mypy raft_engine tests/typed.py

pytests: python ## Tests the Python package and its example
	@$(PYTEST) python/tests examples/test_tickets.py

gunicorn: python ## Kills workers, members and machines of a web application, 50 times
	@$(PYTEST) examples/test_gunicorn.py

scheduler: python ## Hands out 10,000 jobs of the example while its leader is killed, and measures how late jobs are
	@$(PYTEST) -s examples/test_scheduler.py

event-loops: library $(VENV)/ready ## Runs the examples with libuv and Asio
	@tests/tools.sh c++ uv.h asio.hpp
	@LIBRARY="$(BUILT)/libraft.a" $(PYTEST) examples/test_event_loops.py

churn: ## Makes and deletes 10,000 groups, ten times over, and measures what they leave
	@RAFT_TEST_CHURN=10000 cargo test --release -p raft-tests --test groups -- --nocapture a_deleted_group_leaves

fragments: library python ## Compiles or runs the code in the documents; `make bindings` does so for its languages
	@$(CARGO) build --quiet $(if $(filter checked,$(PROFILE)),$(BUILD_CHECKED),--profile $(PROFILE) -p libraft-engine)
	@BUILT="$(BUILT)" $(PYTEST) tests/fragments -k "not (test_go_ or test_java_ or test_js_)"

PATRONI_TESTS := python/patroni_libraft/tests
PATRONI := PYTHONPATH=$(ROOT)/python:$(ROOT)/tests $(ROOT)/.tools/patroni/bin/python -B

patroni: patroni-installed ## Tests Patroni's store, and one short story with real PostgreSQLs
	@$(PATRONI) -m pytest $(PATRONI_TESTS)

patroni-behaviours: patroni-installed ## Tests switchover, failover, pause and more with real Patronis (6 minutes)
	@tests/tools.sh etcd
	@$(PATRONI) -m pytest -vv -s $(PATRONI_TESTS)/behaviours.py

patroni-failovers: patroni-installed ## Kills FAILOVERS=50 primaries on libraft, as many on etcd, and 20 beside a witness (15 minutes)
	@tests/tools.sh etcd
	@$(PATRONI) $(PATRONI_TESTS)/failovers.py --failovers $(FAILOVERS)
	@$(PATRONI) $(PATRONI_TESTS)/failovers.py --failovers 20 --witness

.PHONY: patroni-installed
patroni-installed: python
	@tests/tools.sh postgresql || echo "The tests that need it will say so."
	@$(PATRONI_TESTS)/install.sh $(ROOT)/.tools/patroni $(VENV_PYTHON)

bindings: drivers ## Builds and tests the bindings for Go, Java and Node.js, as far as their tools are here
	@$(MAKE) --no-print-directory -C bindings test BUILT="$(BUILT)"
	PROFILE=$(notdir $(BUILT)) $(PYTEST) -s tests/bindings

lab: wasm ## Serves the page in which the engine runs, at http://localhost:8000/ (docs/design/lab.md)
	@test -d lab/built && $(PYTHON) -m http.server --bind 127.0.0.1 --directory lab 8000

wasm: ## Builds the engine for that page, if Rust has the target wasm32-unknown-unknown
	@lab/build.sh

picture: wasm ## Takes the picture of the README, docs/pictures/lab.png
	@lab/tests/run.sh lab/tests/picture.js

browser: library wasm ## Tests the pages in headless Chromium; PICTURES=folder keeps pictures of them
	@$(CARGO) build --quiet $(BUILD_DRIVER)
	@$(CARGO) build --quiet $(if $(filter checked,$(PROFILE)),$(BUILD_CHECKED),--profile $(PROFILE) -p libraft-sim)
	@BUILT="$(BUILT)" lab/tests/run.sh

lab-budgets: wasm ## Measures the size and the speed of that page; it needs idle processors
	@BUILT="$(BUILT)" lab/tests/run.sh lab/tests/budgets.js

runtimes: drivers ## Runs a server in each language and runtime that is on this machine
	@PATH="$(VENV)/bin:$$PATH" $(VENV_PYTHON) tests/runtimes/run.py "$(BUILT)"

.PHONY: drivers
drivers: library python
	@echo "--- the same program in each language, in build/bindings/"
	@$(CARGO) build --quiet $(BUILD_DRIVER)
	@$(MAKE) --no-print-directory -C bindings drivers BUILT="$(BUILT)"

# For the other Makefiles.
venv: $(VENV)/ready

$(VENV)/ready: tests/requirements.txt
	@echo "--- a virtual environment with maturin, pytest, redis-py and cargo-deny, in .venv"
	@$(PYTHON) -m venv $(VENV)
	@$(VENV_PYTHON) -m pip install --quiet --disable-pip-version-check --no-compile -r tests/requirements.txt
	@touch $@

tools: ## Installs the programs that only tests need, if they are missing
	@tests/tools.sh redis-cli redis-benchmark strace c++
	@tests/tools.sh pkg-config cmake abidiff abidw sqlite3.h || echo "The tests that need them will say so."
	@tests/tools.sh ip || echo "The tests that need it will say so."
	@tests/tools.sh valkey-server || echo "The tests that need it will say so."
	@tests/tools.sh chromium || echo "The tests that need it will say so."
	@tests/tools.sh wasm32 || echo "The tests that need it will say so."

clean: ## Removes everything that was built, and .venv and .tools
	rm -rf build dist lab/built $(VENV) .tools lab/tests/node_modules
	$(CARGO) clean --quiet
