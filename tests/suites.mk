# Individual test suites and their prerequisites. `make test` and `make test-all` run most of them via tests/run.py.

.PHONY: readme test-unix build kubernetes monitoring workflows grown deny kv-c mypy pytests gunicorn \
    scheduler shards event-loops fragments patroni patroni-installed bindings browser lab-budgets runtimes drivers tools \
    coverage databases embedding cmake system-programs system-test stored-data test-previous

test-unix: ## Run the tests that do not require Linux: the engine with real I/O, and a C program
	$(CARGO) test $(CHECKED) --no-fail-fast --lib --test servers
	@$(MAKE) --no-print-directory library PROFILE=checked
	@mkdir -p build && rm -rf build/host-data
	$(CC) -Iinclude tests/runtimes/host.c -L"$(TARGET)/checked" -lraft -Wl,-rpath,"$(TARGET)/checked" -o build/host
	test "$$(build/host build/host-data)" = hello

build: ## Build all binaries and tests with the `checked` profile
	$(CARGO) build $(CHECKED) --all-targets

kubernetes: kv-c $(VENV)/ready ## Validate the Kubernetes example and simulate its lifecycle in network namespaces
	@$(VENV_PYTHON) examples/kubernetes/life.py "$(BUILT)" build/kv-c

monitoring: ## Test the Prometheus alert rules
	@tests/tools.sh promtool
	promtool test rules examples/monitoring/alerts.test.yml

workflows: ## Lint the GitHub Actions workflows
	@tests/tools.sh actionlint
	actionlint

# For raft-ffi/tests/library: builds a libraft.so with larger structs in a separate directory.
grown:
	@$(CARGO) build --quiet $(if $(filter checked,$(PROFILE)),$(BUILD_CHECKED),--profile $(PROFILE) -p raft-grown)
	@mkdir -p "$(BUILT)/grown" && ln -f "$(BUILT)/libraft_grown.a" "$(BUILT)/grown/libraft_ffi.a"
	@raft-ffi/install/library.sh "$(BUILT)/grown"

deny: $(VENV)/ready ## Check dependency sources, licenses and known vulnerabilities
	@PATH="$(VENV)/bin:$$PATH" tests/deny.sh

kv-c: library ## Build the C key-value server
	@echo "--- building the C key-value server in build/"
	@$(MAKE) --no-print-directory -C examples/kv-c LIBRARY="$(BUILT)/libraft.a"

mypy: $(VENV)/ready ## Type-check the Python package and the other Python sources
	@cd python && $(VENV_PYTHON) -m mypy raft_engine tests/typed.py
	@$(VENV_PYTHON) tests/lint/type_check.py

stored-data: library python ## Open the data that each release has stored, and compare its entire contents
	@BUILT="$(BUILT)" $(PYTEST) tests/compatibility/test_stored_data.py

test-previous: ## Test against the previous release, which is built from Git history
	@$(MAKE) --no-print-directory library python PROFILE=checked
	@$(MAKE) --no-print-directory -C bindings all BUILT="$(TARGET)/checked"
	@$(VENV_PYTHON) tests/compatibility/builds.py
	@BUILT="$(TARGET)/checked" $(PYTEST) tests/compatibility/previous

# Only an installed package loads its pytest plugin by itself, and the `checked` profile does not install it.
PLUGIN := -p no:raft_engine -p raft_engine.pytest_plugin

pytests: python ## Test the Python package and its examples
	@$(PYTEST) $(PLUGIN) python/tests examples/test_tickets.py examples/test_scheduler.py

gunicorn: python ## Kill a web application's workers, members and machines KILLS=50 times
	@$(PYTEST) examples/test_gunicorn.py

scheduler: python ## Run JOBS=2000 jobs in the scheduler example under overload, with kills and suspensions
	@$(PYTEST) -s tests/job_service

shards: python ## Run the shards example, and move SHARDS=64 groups between processes under load
	@$(PYTEST) -s examples/test_shards.py tests/shards

event-loops: library $(VENV)/ready ## Run the Asio example
	@tests/tools.sh c++ asio.hpp
	@LIBRARY="$(BUILT)/libraft.a" $(PYTEST) examples/test_event_loops.py

databases: library python ## Run the RocksDB and SQLite examples through kills, a wiped member and a restore
	@tests/tools.sh c++ rocksdb/db.h
	@BUILT="$(BUILT)" $(PYTEST) examples/test_databases.py

embedding: library $(VENV)/ready ## Run applications under their own sanitizers, with the ordinary library
	@BUILT="$(BUILT)" $(PYTEST) tests/embedding/test_sanitizers.py

cmake: $(VENV)/ready ## Build the library inside another CMake project
	@tests/tools.sh c++ cmake ninja
	@$(PYTEST) tests/embedding/test_cmake.py

system-programs: library python
	@$(MAKE) --silent --no-print-directory -C tests/system BUILT="$(BUILT)"

# These seeds cover all three APIs, a witness, both kinds of IDs, kills, long faults, failures and recoveries.
system-test: system-programs ## Run a few seeds of the randomized system test (tests/system/README.md; needs Go)
	BUILT="$(BUILT)" $(VENV_PYTHON) tests/system/run.py --seeds 49 2 223 244 367 --events 3 --jobs 2

fragments: library python ## Compile or run the code in the docs (`make bindings` covers Go, Java and Node.js)
	@$(CARGO) build --quiet $(if $(filter checked,$(PROFILE)),$(BUILD_CHECKED),--profile $(PROFILE) -p libraft-engine)
	@BUILT="$(BUILT)" $(PYTEST) tests/fragments -k "not (test_go_ or test_java_ or test_js_)"

PATRONI_TESTS := python/patroni_libraft/tests
PATRONI := PYTHONPATH=$(ROOT)/python:$(ROOT)/tests $(ROOT)/.tools/patroni/bin/python -B

patroni: patroni-installed ## Test the Patroni store, and run a short scenario with real PostgreSQL servers
	@$(PATRONI) -m pytest $(PATRONI_TESTS)

patroni-installed: python
	@tests/tools.sh postgresql || echo "The tests that need it will report the missing dependency."
	@$(PATRONI_TESTS)/install.sh $(ROOT)/.tools/patroni $(VENV_PYTHON)

bindings: drivers ## Build and test the Go, Java and Node.js bindings whose toolchains are installed
	@$(MAKE) --no-print-directory -C bindings test BUILT="$(BUILT)"
	PROFILE=$(notdir $(BUILT)) $(PYTEST) -s tests/bindings

browser: library wasm ## Test the web pages in headless Chromium; PICTURES=directory saves screenshots
	@$(CARGO) build --quiet $(BUILD_DRIVER)
	@$(CARGO) build --quiet $(if $(filter checked,$(PROFILE)),$(BUILD_CHECKED),--profile $(PROFILE) -p libraft-sim)
	@BUILT="$(BUILT)" lab/tests/run.sh

lab-budgets: wasm ## Measure the size and speed of the lab (needs idle CPUs)
	@BUILT="$(BUILT)" lab/tests/run.sh lab/tests/budgets.js

runtimes: drivers ## Run a server in each installed language and runtime
	@PATH="$(VENV)/bin:$$PATH" $(VENV_PYTHON) tests/runtimes/run.py "$(BUILT)"

drivers: library python
	@echo "--- building the driver for each language in build/bindings/"
	@$(CARGO) build --quiet $(BUILD_DRIVER)
	@$(MAKE) --no-print-directory -C bindings drivers BUILT="$(BUILT)"

tools: ## Install any missing test tools
	@tests/tools.sh redis-cli redis-benchmark strace c++
	@tests/tools.sh pkg-config cmake ninja abidiff abidw sqlite3.h rocksdb/db.h || echo "The tests that need them will report the missing dependency."
	@tests/tools.sh ip || echo "The tests that need it will report the missing dependency."
	@tests/tools.sh valkey-server || echo "The tests that need it will report the missing dependency."
	@tests/tools.sh chromium || echo "The tests that need it will report the missing dependency."
	@tests/tools.sh wasm32 || echo "The tests that need it will report the missing dependency."

readme: $(VENV)/ready ## Run the installation and example commands of the README in a private overlay (needs root)
	@$(PYTEST) tests/test_readme.py

coverage: ## Report which lines of Rust the tests execute, in build/coverage
	@tests/coverage.sh
