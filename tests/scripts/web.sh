#!/usr/bin/env bash
# Users' own services as others' tools meet them: fetch, grpcurl, Chromium, a generator of OpenAPI clients (tests/web).
#
#   tests/scripts/web.sh           those tests
#   tests/scripts/web.sh connect   the conformance suite of Connect, gRPC-Web and gRPC; building it takes minutes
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
