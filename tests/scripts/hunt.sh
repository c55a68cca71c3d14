#!/usr/bin/env bash
# Searches for rare bugs that the short runs of `make test-all` miss. Runs the simulation with new seeds, and then a
# long chaos test on real clusters.
#
#   tests/scripts/hunt.sh MINUTES SEEDS
set -euo pipefail
cd "$(dirname "$0")/../.."

minutes=$1 seeds=$2
# Each run starts from a different seed, which the simulation prints.
from=$(($(date +%s) * 1000))
cargo run --locked --bin callboard-sim -- --from "$from" --seeds "$seeds"
tests/scripts/chaos.sh run --minutes "$minutes" --clients 48 --rate 300
tests/scripts/chaos.sh rolling --clients 24 --rate 150
