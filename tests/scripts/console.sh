#!/usr/bin/env bash
# Tests the web console (server/console/): its types, its built files, and its pages in Chromium against running nodes.
#
#   tests/scripts/console.sh           tests the console that the binary embeds; screenshots go to target/console
#   tests/scripts/console.sh build     rebuilds server/console/dist
#   tests/scripts/console.sh disk      rebuilds server/console/dist, then tests those files instead of the embedded ones
#   tests/scripts/console.sh picture   regenerates docs/console.png
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
cd "$root"
# shellcheck source=tests/scripts/report.sh
source tests/scripts/report.sh
target=${CARGO_TARGET_DIR:-$root/target}
tools=$root/tests/scripts/tools.sh
mode=${1:-test}
[[ $mode =~ ^(test|build|disk|picture)$ ]] || { sed -n '2,/^set/p' "$0" | grep '^#' | cut -c3-; exit 2; }

"$tools" node server/console
[ "$mode" = test ] || (cd server/console && node_modules/.bin/vite build --logLevel warn)
[ "$mode" != build ] || exit 0

[ "$mode" = test ] || export CALLBOARD_CONSOLE_FROM_DISK=1
[ "$mode" != test ] && [ -x "$target/debug/callboard" ] && [ -x "$target/debug/callboard-connect" ] ||
  cargo build --quiet --locked --bin callboard --bin callboard-connect
command -v chromium >/dev/null || "$tools" debian chromium
NATS_SERVER=$("$tools" nats)
export NATS_SERVER
# Installs PostgreSQL, which must not count against a test's time.
tests/scripts/postgres.sh programs >/dev/null
# The tests run the playground's code snippets, which need these tools.
grpcurl=$("$tools" grpcurl)
venv=$("$tools" venv python sdks/python)
export PATH=$target/debug:$(dirname "$grpcurl"):$venv/bin:$root/server/console/node_modules/.bin:$PATH
export CALLBOARD_CONSOLE_PICTURES=$target/console

cd server/console
rm -rf build tests/gen "$CALLBOARD_CONSOLE_PICTURES"
callboard gen -q --lang typescript -I tests --out tests/gen tests/stock.proto
tsc -p tests
if [ "$mode" = picture ]; then
  "$tools" debian fonts-inter
  CALLBOARD_CONSOLE_README_PICTURE=$root/docs/console.png exec node --test --test-name-pattern README build/pages.test.js
fi
svelte-check --fail-on-warnings --output human
node_tests node --test --test-concurrency=1 --test-timeout=1800000 build/*.test.js
