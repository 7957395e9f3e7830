# Benchmarks. bench/README.md explains the measurements.

.PHONY: bench bench-python bench-clients bench-jobs bench-overload bench-peers bench-languages

bench: ## Benchmark the engine against the baseline; ARGS are passed to bench/run.py
	@$(MAKE) --no-print-directory -C bench run ARGS="$(ARGS)"

bench-python: python ## Benchmark the Python package against C, PySyncObj and 1.0.0-rc.2
	@$(VENV_PYTHON) -m pip install --quiet --disable-pip-version-check pysyncobj==0.3.17
	@PATH="$(VENV)/bin:$$PATH" $(MAKE) --no-print-directory -C bench run ARGS="--python $(ARGS)"

bench-clients: python ## Benchmark Python clients; ARGS are passed to bench/python/clients.py
	@mkdir -p build && cd build && $(VENV_PYTHON) ../bench/python/clients.py $(ARGS)

bench-jobs: python ## Compare the scheduler example with PostgreSQL; ARGS are passed to bench/jobs/run.py
	@tests/tools.sh postgresql
	@$(VENV_PYTHON) -m pip install --quiet --disable-pip-version-check -r bench/jobs/requirements.txt
	@PYTHONPATH="$(ROOT)/examples:$(ROOT)/tests" $(VENV_PYTHON) bench/jobs/run.py $(ARGS)

bench-overload: python ## Measure how many commands complete in time during an overload
	@mkdir -p build && cd build && $(VENV_PYTHON) ../bench/overload.py $(ARGS)

bench-peers: ## Benchmark against raft-rs, etcd's raft, etcd and Dragonboat, and draw the README chart (needs Go)
	@$(MAKE) --no-print-directory -C bench all peers
	$(PYTHON) bench/peers/run.py

bench-languages: ## Compare proposal throughput in Python, Go, Java and Node.js with C
	@$(MAKE) --no-print-directory PROFILE=release drivers
	@PROFILE=release $(VENV_PYTHON) tests/bindings/throughput.py
