# The tiers of `make verify` and `make test`, in order, and what each runs. Sourced by tiers.sh from the repository's root.
# shellcheck shell=bash disable=SC2034

# === make verify: nothing is written but build output ===

verify_tiers=(format proto clippy docs generated tidy)
# All of them need what clippy built.
verify_beside=()

tier_format() { cargo fmt --all --check; }

tier_proto() { tests/scripts/buf.sh; }

# Builds everything that the later tiers run. The lints are those of tiers.sh.
tier_clippy() { cargo test --workspace --locked --no-run && cargo build --locked --bins; }

tier_docs() { RUSTDOC=$root/tests/scripts/rustdoc.sh cargo test --workspace --locked --doc; }

tier_generated() { tests/scripts/gen.sh --check; }

tier_tidy() { cargo test --workspace --locked --test it -- tidy; }

# === make test ===

test_tiers=(
  rust
  sdk_typescript sdk_python sdk_java
  conformance_typescript conformance_python conformance_java
  examples_typescript examples_python examples_together web console monitoring mysql
  crash deploys sim chaos failover full_database packages demo docker
)
# Most of these keep one processor busy, and the others wait a lot: side by side they need two thirds of the time.
test_beside=(
  sdk_typescript sdk_python sdk_java
  conformance_typescript conformance_python conformance_java
  examples_typescript examples_python examples_together web console monitoring mysql
  demo docker
)

# Everything in Rust, the generator's golden and parity tests, the README and the command line included.
# Examples of the documentation are the tier `docs`.
tier_rust() { cargo test --workspace --locked --no-fail-fast --tests; }

# Names the node that the SDKs' tests start: a test must not wait for cargo within its time limit.
name_the_node() { cargo build --quiet --locked --bin callboard && export CALLBOARD=$target/debug/callboard; }

# Others use the SDK meanwhile: what is installed and compiled stays.
tier_sdk_typescript() { (name_the_node && cd sdks/typescript && npm run --silent bootstrap && npm test); }

tier_sdk_python() {
  local venv
  venv=$(tests/scripts/tools.sh venv python sdks/python) || return
  (
    name_the_node &&
      cd sdks/python &&
      "$venv/bin/ruff" check . &&
      "$venv/bin/mypy" &&
      "$venv/bin/pytest"
  )
}

# The SDK, and the Java examples, which are modules of its build.
tier_sdk_java() { (name_the_node && mvn -B --no-transfer-progress -Dstyle.color=never -f sdks/java/pom.xml verify); }

# One suite for all SDKs (tests/conformance.md), and a line of its own in the summary for each.
tier_conformance_typescript() { tests/scripts/conformance.sh typescript; }

tier_conformance_python() {
  local venv
  venv=$(tests/scripts/tools.sh venv python sdks/python) || return
  CALLBOARD_PYTHON_VENV=$venv tests/scripts/conformance.sh python
}

tier_conformance_java() { tests/scripts/conformance.sh java; }

# Every example with a package.json, wherever it lies. Those that need a node start the `callboard` that is on the PATH.
tier_examples_typescript() {
  local manifest failed=0 bin
  cargo build --quiet --locked --bin callboard || return
  bin=$(realpath "${CARGO_TARGET_DIR:-target}/debug")
  for manifest in $(git ls-files 'examples/*package.json'); do
    (cd "$(dirname "$manifest")" && npm ci --no-audit --no-fund && PATH="$bin:$PATH" npm test) || failed=1
  done
  return $failed
}

tier_examples_python() {
  local venv manifest failed=0 bin
  venv=$(tests/scripts/tools.sh venv python sdks/python) || return
  cargo build --quiet --locked --bin callboard || return
  bin=$(realpath "${CARGO_TARGET_DIR:-target}/debug")
  for manifest in $(git ls-files 'examples/*pyproject.toml'); do
    (cd "$(dirname "$manifest")" && "$venv/bin/mypy" && PATH="$bin:$PATH" "$venv/bin/pytest") || failed=1
  done
  return $failed
}

# The example whose hosts are in three languages.
tier_examples_together() { tests/scripts/order-saga.sh test; }

# Users' own services over gRPC, Connect and HTTP/JSON, and in Chromium.
tier_web() { tests/scripts/web.sh; }

# The console as the binary embeds it, in Chromium against a cluster.
tier_console() { tests/scripts/console.sh; }

# Alert rules and dashboard in Prometheus, and OTLP through three languages. In the lane of `docker`: both keep a package from
# starting its service by the same file.
tier_monitoring() { tests/scripts/monitoring.sh; }

# Every package, installed in a clean folder and run.
tier_packages() { tests/scripts/packages.sh; }

# What the tier `rust` asks of MariaDB, of MySQL 8. Tests with a server of their own take a minute each there:
# CALLBOARD_MYSQL_TESTS=mysql asks for all.
tier_mysql() {
  command -v micromamba >/dev/null || { echo "mysql: NOT RUN: MySQL is installed with micromamba, and there is none"; return; }
  # shellcheck disable=SC2086
  CALLBOARD_TEST_MYSQL=1 cargo test --workspace --locked --test it -- \
    ${CALLBOARD_MYSQL_TESTS:-conformance::mysql kill::mysql unknown::mysql}
}

# One node on its own disk: kills and, where this user may mount disks, power cuts under load; then the test of the test,
# which must find losses.
tier_crash() {
  local chaos=(${CARGO_TARGET_DIR:-target}/debug/callboard-chaos --nodes 1 --rust-hosts 2 --clients 48)
  cargo build --quiet --locked --bins &&
    "${chaos[@]}" --minutes 1.5 --rate 1200 --faults kill-node,kill-host,power-cut &&
    "${chaos[@]}" sabotage --minutes 0.1 --faults kill-node
}

# Old and new hosts side by side, a version that can read no state, and the way back. CALLBOARD_DEPLOYS_ACTORS and
# CALLBOARD_DEPLOYS_BAD_SECONDS ask for more or fewer.
tier_deploys() {
  tests/scripts/deploys.sh --actors "${CALLBOARD_DEPLOYS_ACTORS:-2000}" \
    --bad-seconds "${CALLBOARD_DEPLOYS_BAD_SECONDS:-3}"
}

# Every seed is another cluster with other faults; see sim/. CALLBOARD_SIM_SEEDS asks for more or fewer.
tier_sim() { cargo run --locked --bin callboard-sim -- --seeds "${CALLBOARD_SIM_SEEDS:-2000}"; }

# The images of docker/, and the cluster of compose.yaml, in an engine of its own.
tier_docker() { tests/scripts/docker.sh; }

tier_demo() { tests/scripts/demo.sh; }

# A cluster under faults that overlap, and then a rolling restart of everybody, which may fail no call.
# CALLBOARD_CHAOS_MINUTES asks for more or fewer. MariaDB meets the faults that reach the store.
tier_chaos() {
  tests/scripts/chaos.sh self-test &&
    tests/scripts/chaos.sh run --minutes "${CALLBOARD_CHAOS_MINUTES:-2}" --clients 48 --rate 300 &&
    tests/scripts/chaos.sh run --database mariadb --minutes 0.5 --clients 24 --rate 150 \
      --faults kill-database,restart-database,isolate-database,stop-in-commit,reset,kill-node &&
    tests/scripts/chaos.sh rolling --clients 24 --rate 150
}

# Replicated databases lose the member in use: once with a reset of its connections, once in silence.
tier_failover() { tests/scripts/failover.sh patroni --kills 2 && tests/scripts/failover.sh galera --kills 2; }

tier_full_database() {
  local full=(tests/scripts/chaos.sh full-database --rate 150 --talk 40)
  "${full[@]}" --database postgres && "${full[@]}" --database mariadb
}
