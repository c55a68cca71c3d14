#!/usr/bin/env bash
# Tests the alert rules and dashboard in monitoring/ with Prometheus, and the OTLP export of nodes and hosts
# (tests/monitoring).
#
#   tests/scripts/monitoring.sh [NAME...]    runs all test files, or some of: rules prometheus otlp story
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
cd "$root"
# shellcheck source=tests/scripts/report.sh
source tests/scripts/report.sh
target=${CARGO_TARGET_DIR:-$root/target}
tests=$root/tests/monitoring
PATH=$target/debug:$root/tests/scripts/path:$PATH

build_python() {
  local tools
  tools=$(tests/scripts/tools.sh venv python sdks/python)
  MONITORING_PYTHON=$(tests/scripts/tools.sh venv monitoring "$tests/hosts/python/requirements.txt")/bin/python
  "$tools/bin/ruff" check --quiet --no-cache --isolated "$tests/hosts/python"
  MYPYPATH=$PYTHONPATH "$tools/bin/mypy" --strict --follow-imports=silent --no-error-summary \
    --python-executable "$MONITORING_PYTHON" --cache-dir "$target/monitoring/mypy" "$tests/hosts/python"
  "$MONITORING_PYTHON" "$tests/hosts/python/descriptors.py" >"$tests/build/otlp.binpb"
}

build_java() {
  local own=$target/monitoring/java
  tests/scripts/java-sdk.sh "$own/sdk"
  # The host brings its own version of OpenTelemetry.
  rm -f "$own"/sdk/opentelemetry-*
  if [ ! "$own/otel" -nt "$tests/hosts/java/pom.xml" ]; then
    rm -rf "$own/otel"
    mvn --quiet --batch-mode -f "$tests/hosts/java/pom.xml" dependency:copy-dependencies -DoutputDirectory="$own/otel"
  fi
  MONITORING_CLASSPATH=$own/classes:$own/otel/*:$own/sdk/*
  javac -J-XX:TieredStopAtLevel=1 -Xlint:all,-path,-classfile -Werror -d "$own/classes" -cp "$MONITORING_CLASSPATH" \
    "$tests/hosts/java/Ledger.java"
}

names=("$@")
[ $# -gt 0 ] || names=(rules prometheus otlp story)
export PYTHONPATH=$root/sdks/python/src MONITORING_PYTHON MONITORING_CLASSPATH NATS_SERVER

cargo build --quiet --locked --bin callboard --bin callboard-connect
command -v prometheus >/dev/null && command -v promtool >/dev/null || tests/scripts/tools.sh debian prometheus
[[ " ${names[*]} " != *" prometheus "* ]] || NATS_SERVER=$(tests/scripts/tools.sh nats)
tests/scripts/tools.sh node "$tests"
[[ " ${names[*]} " != *" otlp "* && " ${names[*]} " != *" story "* ]] || build_python
if [[ " ${names[*]} " == *" story "* ]]; then
  command -v chromium >/dev/null || tests/scripts/tools.sh debian chromium
  build_java
fi

cd "$tests"
files=("${names[@]/#/build/}")
node_tests node --test --test-timeout=1200000 "${files[@]/%/.test.js}"
