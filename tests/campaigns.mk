# Test campaigns that run for minutes or hours. CONTRIBUTING.md lists their durations.

SEEDS ?= 10000
FAILOVERS ?= 50
LOSSES ?= 1000
ROUNDS ?= 10
MINUTES ?= $(if $(filter campaign-soak,$(MAKECMDGOALS)),60,$(if $(filter campaign-deployments,$(MAKECMDGOALS)),30,10))
DECODERS ?= $(notdir $(wildcard fuzz/corpus/*))

.PHONY: campaign-sim campaign-exhaustive campaign-torture campaign-soak campaign-witness \
    campaign-backup campaign-losses campaign-locks campaign-large-state campaign-fuzz campaign-hostile \
    campaign-mutants campaign-churn campaign-deployments campaign-patroni-scenarios campaign-patroni-failovers \
    campaign-sanitizers campaign-scheduler campaign-shards campaign-system proof

campaign-sim: ## Run SEEDS=10000 simulator seeds; FLAGS are passed to raft-sim
	$(CARGO) run --quiet --profile sim -p libraft-sim -- --seeds $(SEEDS) --threads $(PROCESSORS) $(FLAGS)

campaign-exhaustive: ## Model-check small clusters; STATES=12000000 limits each search (docs/internals/model-checking.md)
	RAFT_EXHAUSTIVE=$(or $(STATES),12000000) $(CARGO) test --quiet $(CHECKED) --lib exhaustive -- \
	    --test-threads=$(PROCESSORS) --nocapture

proof: ## Check the Ivy proof of Raft with witnesses, and that it needs each rule (docs/internals/proof.md)
	@tests/tools.sh ivy
	.tools/ivy/bin/python tests/proof/prove.py

campaign-system: system-programs ## Run the system test on new seeds for MINUTES=10 in total; ARGS are passed on
	BUILT="$(BUILT)" $(VENV_PYTHON) tests/system/run.py --minutes $(MINUTES) --jobs $(PROCESSORS) $(ARGS)

campaign-torture: ## Corrupt small data directories at every position, or one in STEP=n, and start their group
	RAFT_TORTURE=$(or $(STEP),1) $(CARGO) test --quiet $(CHECKED) --lib torture -- --nocapture

campaign-soak: kv-c $(VENV)/ready ## Check for data loss and resource leaks under load and faults for MINUTES=60
	@tests/tools.sh redis-benchmark
	MINUTES=$(MINUTES) BUILT="$(BUILT)" $(PYTEST) -s tests/soak

campaign-deployments: python ## Deploy risky Python releases, then run correct code on PYTHONS="a b c" for MINUTES=30
	MINUTES=$(MINUTES) PYTHONS="$(PYTHONS)" $(PYTEST) -s tests/deployments

campaign-witness: kv-c ## Test two servers and a witness: FAULTS=1000 faults, 10 GB, a 1 GB outage (15 minutes)
	RAFT_TEST_WITNESS_FAULTS=$(or $(FAULTS),1000) RAFT_TEST_WITNESS_MEGABYTES=10000 RAFT_RAFTCTL="$(BUILT)/raftctl" \
	    $(CARGO) test $(CHECKED) --test processes witness:: -- --test-threads=1 --nocapture

campaign-backup: kv-c ## Compare a 1 GB backup under load with a plain copy (3 minutes)
	RAFT_TEST_BACKUP_MEGABYTES=1000 $(CARGO) test $(CHECKED) --test processes backups:: -- --nocapture

campaign-losses: kv-c $(VENV)/ready ## Test the Kubernetes example with LOSSES=1000 lost processes, machines and volumes (40 minutes)
	@$(VENV_PYTHON) examples/kubernetes/life.py "$(BUILT)" build/kv-c --losses $(LOSSES) --restarts 20

campaign-locks: examples ## Test coordination: 100 failovers, FAULTS=1000 faults, idle cost, writes, 1000 seeds (20 minutes)
	RAFT_TEST_SEEDS=0..1000 $(CARGO) test --quiet $(CHECKED) --lib simulation::lock_and_watch -- --nocapture
	RAFT_TEST_MEASURE=1 RAFT_TEST_KILLS=100 RAFT_TEST_FAULTS=$(or $(FAULTS),1000) $(CARGO) test --release -p raft-tests \
	    --features processes --test processes locks:: -- --test-threads=1 --nocapture

campaign-scheduler: python ## Run JOBS=100000 jobs in the scheduler example under overload and faults (a few minutes)
	JOBS=$(or $(JOBS),100000) $(PYTEST) -s tests/job_service/test_faults.py

campaign-shards: python ## Move SHARDS=64 groups under load, and require that none is unavailable for a second (needs idle CPUs)
	MAX_OUTAGE_SECONDS=1 $(PYTEST) -s tests/shards

campaign-large-state: library ## Transfer a MEGABYTES=4096 SQLite database twice, with kills (needs ten times that in TMPDIR)
	@$(MAKE) --no-print-directory -C examples large-state LIBRARY="$(BUILT)/libraft.a"

campaign-fuzz: ## Fuzz every decoder for MINUTES=10, or only some with DECODERS="message batch"
	@tests/tools.sh c++
	@MINUTES=$(MINUTES) fuzz/run.sh $(DECODERS)

# This campaign compares throughput, so the servers are built with release optimizations but keep all assertions.
campaign-hostile: ## Attack real servers under load, repeating each attack ROUNDS=10 times
	@$(MAKE) --no-print-directory kv-c PROFILE=sim
	RAFT_TEST_HOSTILE_ROUNDS=$(ROUNDS) $(CARGO) test $(CHECKED) --test processes hostile:: -- --test-threads=1 --nocapture

campaign-sanitizers: ## Run the threaded tests and MINUTES=10 of stress with an engine built for TSan and for ASan
	@tests/tools.sh c++ rust-src
	@$(PYTHON) tests/sanitizers/run.py --minutes $(MINUTES) $(ARGS)

campaign-mutants: ## Break one rule at a time and check that a test fails; SHARD=i/n runs a subset
	@$(PYTHON) tests/mutants/run.py $(if $(SHARD),--shard $(SHARD)) $(ARGS)

campaign-churn: ## Create and delete 10,000 groups ten times, and measure leftover resources
	@RAFT_TEST_CHURN=10000 cargo test --release -p raft-tests --test groups -- --nocapture a_deleted_group_leaves

campaign-patroni-scenarios: patroni-installed ## Test switchover, failover, pause and more with Patroni (6 minutes)
	@tests/tools.sh etcd
	@$(PATRONI) -m pytest -vv -s $(PATRONI_TESTS)/behaviours.py

campaign-patroni-failovers: patroni-installed ## Kill FAILOVERS=50 primaries each on libraft and etcd, and 20 with a witness (15 minutes)
	@tests/tools.sh etcd
	@$(PATRONI) $(PATRONI_TESTS)/failovers.py --failovers $(FAILOVERS)
	@$(PATRONI) $(PATRONI_TESTS)/failovers.py --failovers 20 --witness
