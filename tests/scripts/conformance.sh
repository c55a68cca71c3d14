#!/usr/bin/env bash
# Runs the SDK conformance suite (tests/conformance.md) against the given SDKs. Default: all SDKs.
#
#   tests/scripts/conformance.sh [typescript|python|java]...
set -uo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
cd "$root"
# shellcheck source=tests/scripts/report.sh
source tests/scripts/report.sh
cargo build --quiet --locked --bin callboard-conformance || exit 1
suite=${CARGO_TARGET_DIR:-$root/target}/debug/callboard-conformance

languages=("$@")
[ ${#languages[@]} -gt 0 ] || languages=(typescript python java)
failed=0
for language in "${languages[@]}"; do
  "$suite" --lang "$language" --junit "$(report_file)" -- "sdks/$language/conformance/run.sh" || failed=1
done
exit $failed
