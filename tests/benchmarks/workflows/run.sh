#!/usr/bin/env bash
# Runs measure.py on the binary in CALLBOARD, or on the release build. `make bench SUITE=workflows` starts this script.
set -euo pipefail
root=$(cd "$(dirname "$0")/../../.." && pwd)

export CALLBOARD=${CALLBOARD:-${CARGO_TARGET_DIR:-$root/target}/release/callboard}
export PYTHONPATH=$root/tests/connectors:$root/tests/proxy
exec python3 "$root/tests/benchmarks/workflows/measure.py" "$@"
