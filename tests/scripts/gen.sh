#!/usr/bin/env bash
# Writes all generated code anew, or with --check compares it with what is committed and writes nothing.
#
#   tests/scripts/gen.sh [--check]
#
# Rust makes its part at build time; what is committed is the output of `callboard gen`, and docs/reference/. --check also
# checks the rest of the manual: its links, its examples, and the programs in manual/ themselves.
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
cd "$root"

cargo build --quiet --locked --bin callboard
export CALLBOARD=${CARGO_TARGET_DIR:-$root/target}/debug/callboard

generate_typescript() { sdks/typescript/scripts/generate.sh "$@"; }

generate_python() { sdks/python/gen.sh "$@"; }

generate_java() { sdks/java/gen.sh "$@"; }

generate_reference() { python3 -B tests/scripts/reference.py "$@"; }

# The tier `console` compares these files with their source.
generate_console() { tests/scripts/console.sh build; }

# manual/links.py
check_links() { (cd tests/scripts && python3 -B -m manual.links); }

check_manual() {
  local venv
  venv=$(tests/scripts/tools.sh venv python sdks/python) || return
  (
    cd tests/scripts &&
      "$venv/bin/ruff" check --no-cache --config "$root/sdks/python/pyproject.toml" reference.py manual &&
      "$venv/bin/mypy" --config-file= --strict --cache-dir "$venv/mypy-manual" reference.py manual &&
      "$venv/bin/python" -B -m pytest -q -p no:cacheprovider manual/checks_tests.py manual/examples_tests.py
  )
}

steps=(generate_typescript generate_python generate_java generate_reference)
if [ "${1:-}" = --check ]; then steps+=(check_links check_manual); else steps+=(generate_console); fi

passed=0
failed=0
for step in "${steps[@]}"; do
  if "$step" "$@"; then passed=$((passed + 1)); else failed=$((failed + 1)); fi
done
echo "$passed passed, $failed failed"
[ "$failed" -eq 0 ]
