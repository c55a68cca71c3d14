#!/usr/bin/env bash
# Regenerates all generated code. With --check, compares it with the committed files and writes nothing.
#
#   tests/scripts/gen.sh [--check]
#
# Rust code is generated at build time. The committed files are the output of `callboard gen`, and docs/reference/.
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
cd "$root"
# shellcheck source=tests/scripts/report.sh
source tests/scripts/report.sh

cargo build --quiet --locked --bin callboard --bin callboard-operator
export CALLBOARD=${CARGO_TARGET_DIR:-$root/target}/debug/callboard

generate_typescript() { sdks/typescript/scripts/generate.sh "$@"; }

generate_python() { sdks/python/gen.sh "$@"; }

generate_java() { sdks/java/gen.sh "$@"; }

generate_rust() { sdks/rust/gen.sh "$@"; }

# Needs Go, so the suite `sdk_go` checks these files.
generate_go() { sdks/go/gen.sh; }

generate_chart() { operator/gen.sh chart "$@"; }

# Needs Helm, so the suite `kubernetes_install` checks this file.
generate_manifest() { operator/gen.sh manifest; }

generate_reference() { python3 -B tests/scripts/reference.py "$@"; }

# The suite `console` compares these files with their source.
generate_console() { tests/scripts/console.sh build; }

steps=(typescript python java rust chart reference)
[ "${1:-}" = --check ] || steps+=(go console manifest)

failed=0
for step in "${steps[@]}"; do
  check "generated $step" "generate_$step" "$@" || failed=1
done
exit $failed
