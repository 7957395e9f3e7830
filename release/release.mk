# Packaging, the documentation site and the interactive lab.

.PHONY: cross release test-release release-checks stamp site update-abi-baseline wheel wheels lab wasm picture

cross: $(VENV)/ready ## Build and test four Linux targets and s390x, and compile-check macOS and FreeBSD
	@release/tools.sh
	@PYTHONPATH=release $(PYTHON) tests/cross/build.py $(TARGETS)
	$(if $(TARGETS),,$(PYTEST) -s tests/cross)

release: ## Build all packages in dist/, or only some with PARTS="debian node" (release/README.md)
	@release/tools.sh
	@$(PYTHON) release/build.py $(PARTS)

test-release: $(VENV)/ready ## Check dist/ with each registry's tools, and run the tutorials (needs root)
	@tests/tools.sh lintian debootstrap cmake pkg-config
	$(PYTEST) -s release/test_dist.py

release-checks: ## Run the release checks that have not passed on the current code; ARGS=--status only lists them
	@$(PYTHON) release/check.py $(ARGS)

stamp: ## Copy the version and repository URL from Cargo.toml to the other packages
	@$(PYTHON) release/stamp.py

site: wasm ## Build the documentation, API references and lab as a static site in build/site
	@$(MAKE) --no-print-directory python PROFILE=checked
	@tests/tools.sh doxygen
	@$(VENV_PYTHON) -m pip install --quiet --disable-pip-version-check -r site/requirements.txt
	@PYTHONPATH=tests $(VENV_PYTHON) site/build.py

update-abi-baseline: ## Save the current C ABI as the baseline for compatibility checks
	@raft-ffi/install/abi.sh keep

wheel: $(VENV)/ready ## Build, install and smoke-test an unoptimized Python wheel
	@rm -rf build/wheel && mkdir -p build/wheel
	@cd python && $(VENV)/bin/maturin build --quiet --profile dev --out $(ROOT)/build/wheel
	@$(VENV_PYTHON) -m pip install --quiet --disable-pip-version-check --target build/wheel/installed build/wheel/*.whl
	@cd build/wheel/installed && $(VENV_PYTHON) -I -c 'import sys; sys.path.insert(0, "."); import raft_engine; \
	    raft_engine.Server; print("raft_engine", raft_engine.__version__, "from", raft_engine.__file__)'
	@PYTHONPATH=build/wheel/installed build/wheel/installed/bin/raftctl --version

wheels: wheel ## Test the wheel with every installed CPython version
	@python/wheels.sh build/wheel

lab: wasm ## Serve the interactive lab at http://localhost:8000/ (docs/internals/lab.md)
	@test -d lab/built && $(PYTHON) -m http.server --bind 127.0.0.1 --directory lab 8000

wasm: ## Build the engine for the lab, if the Rust target wasm32-unknown-unknown is installed
	@lab/build.sh

picture: wasm ## Regenerate the README screenshot, docs/pictures/lab.png
	@lab/tests/run.sh lab/tests/picture.js
