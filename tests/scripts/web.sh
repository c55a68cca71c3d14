#!/usr/bin/env bash
# Tests user-defined services with third-party clients: fetch, grpcurl, Chromium and an OpenAPI client generator
# (tests/web).
#
#   tests/scripts/web.sh           runs those tests
#   tests/scripts/web.sh connect   runs the conformance suite for Connect, gRPC-Web and gRPC, which takes minutes to build
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
cd "$root"
# shellcheck source=tests/scripts/report.sh
source tests/scripts/report.sh
cargo build --quiet --locked --bin callboard
grpcurl=$(tests/scripts/tools.sh grpcurl)
PATH=${CARGO_TARGET_DIR:-$root/target}/debug:$(dirname "$grpcurl"):$PATH
tests/scripts/tools.sh node tests/web
[ "${1:-}" != connect ] || exec tests/web/connect/run.sh "${@:2}"
command -v chromium >/dev/null || tests/scripts/tools.sh debian chromium
cd tests/web
node_tests node --test --test-timeout=600000 ./*.test.mjs
