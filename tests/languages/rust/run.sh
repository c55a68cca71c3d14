#!/bin/sh
# `run.sh build` builds the Rust host of the test across languages, and `run.sh` runs it.
set -eu
cd "$(dirname "$0")/../../.."
[ "${1:-}" != build ] || exec cargo build --quiet --locked --bin relay-rust
exec "${CARGO_TARGET_DIR:-target}/debug/relay-rust"
