#!/usr/bin/env bash
# Runs the tests of every example in one language. Maven runs the Java examples together with the SDK.
#
#   tests/scripts/examples.sh typescript|python
#   tests/scripts/examples.sh browser [EXAMPLE]   the tests that need Chromium, of the auction or another example
set -uo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
cd "$root" || exit
# shellcheck source=tests/scripts/report.sh
source tests/scripts/report.sh

test_typescript() { npm ci --no-audit --no-fund && node_tests npm test; }

test_browser() { npm ci --no-audit --no-fund && node_tests npm run test:browser; }

test_python() { python_tool mypy && python_tests; }

case ${1:-} in
  typescript) manifest=package.json ;;
  python) manifest=pyproject.toml ;;
  browser) manifest=${2:-auction}/package.json ;;
  *) echo "usage: $0 typescript|python|browser [EXAMPLE]" >&2 && exit 2 ;;
esac

# Examples that need a node start the `callboard` that is on the PATH.
cargo build --quiet --locked --bin callboard || exit
PATH=$(realpath "${CARGO_TARGET_DIR:-target}/debug"):$PATH

failed=0
for path in $(git ls-files "examples/*$manifest"); do
  (cd "$(dirname "$path")" && "test_$1") || { echo "FAILED $path" && failed=1; }
done
exit $failed
