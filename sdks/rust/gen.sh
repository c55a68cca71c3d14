#!/bin/sh
# gen.sh [--check]: generates the committed code of the Rust example, or checks that it is up to date.
set -eu
cd "$(dirname "$0")/../.."
exec "${CALLBOARD:-${CARGO_TARGET_DIR:-target}/debug/callboard}" gen --lang rust "$@" -I examples/incrementor \
    --out examples/incrementor/rust/gen examples/incrementor/incrementor.proto
