#!/usr/bin/env bash
# Usage: run.sh calls|workflows [OPTION...]
# Runs a suite on the binaries in CALLBOARD and CALLBOARD_BENCH, or on the release build. `make bench` starts this script.
set -euo pipefail
root=$(cd "$(dirname "$0")/../.." && pwd)
suite=${1:?specify a suite: calls or workflows}
release=${CARGO_TARGET_DIR:-$root/target}/release

export CALLBOARD=${CALLBOARD:-$release/callboard}
export CALLBOARD_BENCH=${CALLBOARD_BENCH:-$release/callboard-bench}
export PYTHONPATH=$root/tests/benchmarks/common:$root/tests/connectors:$root/tests/proxy
exec python3 "$root/tests/benchmarks/$suite/measure.py" "${@:2}"
