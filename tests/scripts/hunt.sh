#!/usr/bin/env bash
# Looks for what the short runs of `make test-all` are too short for: simulated clusters that nobody has seen before, then a
# long torment of real ones.
#
#   tests/scripts/hunt.sh MINUTES SEEDS
set -euo pipefail
cd "$(dirname "$0")/../.."

minutes=$1 seeds=$2
# Every hunt begins elsewhere, and says where.
from=$(($(date +%s) * 1000))
cargo run --locked --bin callboard-sim -- --from "$from" --seeds "$seeds"
tests/scripts/chaos.sh run --minutes "$minutes" --clients 48 --rate 300
tests/scripts/chaos.sh rolling --clients 24 --rate 150
