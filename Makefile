# Development tasks. CI runs the same targets. `verify` never modifies a tracked file.

.DEFAULT_GOAL := help
.PHONY: help demo up down test test-all suites chaos failover planted packages sim hunt verify fix gen bench

help: ## Show this list
	@grep -E '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | sed -E 's/^([a-z-]+):.*## (.*)/  make \1\t\2/' | expand -t 18

demo: ## Run hosts in three languages on the same durable actors, kill every process, and check that no data is lost
	@tests/scripts/demo.sh

up: ## Start a cluster in containers: three nodes, PostgreSQL, a host in each language
	@docker/up.sh

down: ## Stop the cluster of `make up` and delete its data, certificates and keys
	@docker/compose.sh down --volumes --remove-orphans
	@rm -rf docker/access docker/env.sh

packages: ## Build release packages in target/packages; PARTS="npm pypi maven go rust elixir dotnet deb image" selects them, BINARY=FILE uses a prebuilt binary
	@packaging/build.sh $(if $(BINARY),--binary "$(BINARY)") $(if $(OUT),--out "$(OUT)") $(if $(FAST),--fast) $(PARTS)

test: ## Run the core test suites, or the suites in TIER="NAME ..."; the core needs no root, Docker or database server
	@tests/run.py core $(TIER)

test-all: ## Run every suite, including the heavy ones, which install Debian packages and need root
	@tests/run.py all

suites: ## List the test suites, and show which heavy suites are due
	@tests/run.py list

chaos: ## Inject faults into a cluster for MINUTES=10 on DATABASE=postgres, mariadb or mysql, and check its guarantees; SEED=N repeats a run
	@tests/scripts/chaos.sh run --minutes $(or $(MINUTES),10) --database $(or $(DATABASE),postgres) $(if $(SEED),--seed $(SEED))

failover: ## Kill the primary of DATABASE=patroni or galera KILLS=5 times under load, and print a table of outages
	@tests/scripts/failover.sh $(or $(DATABASE),patroni) --kills $(or $(KILLS),5)

planted: ## Enable known bugs one at a time, and report which suites find each
	@tests/scripts/planted.sh

verify: ## Check format, lints, docs, protocol, generated code and house style; changes no tracked file
	@tests/run.py verify $(TIER)

fix: ## Fix format, lints and generated code automatically
	cargo clippy --workspace --all-targets --fix --allow-dirty --allow-staged
	cargo fmt --all
	tests/scripts/gen.sh

gen: ## Regenerate all generated code
	tests/scripts/gen.sh

bench: ## Measure throughput, latency and memory in a release build: ARGS="--quick", or "--only ROW,ROW"; SUITE=calls or SUITE=workflows compares with other systems
ifeq ($(SUITE),workflows)
	$(if $(CALLBOARD),,cargo build --release --locked --bin callboard)
	tests/benchmarks/run.sh workflows $(ARGS)
else ifeq ($(SUITE),calls)
	$(if $(and $(CALLBOARD),$(CALLBOARD_BENCH)),,cargo build --release --locked --bin callboard --bin callboard-bench)
	tests/benchmarks/run.sh calls $(ARGS)
else
	cargo build --release --locked --bin callboard --bin callboard-bench --bin callboard-connect --bin callboard-sdk-conformance
	$(or $(CARGO_TARGET_DIR),target)/release/callboard-bench run $(ARGS)
	$(if $(ARGS),,tests/benchmarks/run.sh calls)
endif

sim: ## Simulate SEEDS=20000 clusters under faults, or a single cluster with ARGS="--seed N --trace"
	cargo run --locked --bin callboard-sim -- --seeds $(or $(SEEDS),20000) $(ARGS)

hunt: ## Run MINUTES=60 of chaos and SEEDS=200000 simulated clusters, with new seeds each time
	@tests/scripts/hunt.sh $(or $(MINUTES),60) $(or $(SEEDS),200000)
