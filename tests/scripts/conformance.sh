#!/usr/bin/env bash
# Runs the SDK conformance suite (tests/conformance.md) against the given SDKs. Default: typescript, python and java.
#
#   tests/scripts/conformance.sh [LANG]...
#
# If sdks/LANG/conformance/flags exists, its words are passed to the suite as options. `#` starts a comment.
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
  flags=()
  file=sdks/$language/conformance/flags
  [ ! -f "$file" ] || read -ra flags <<<"$(sed $'1s/^\xef\xbb\xbf//; s/#.*//' "$file" | tr '\r\n' '  ')"
  "$suite" --lang "$language" "${flags[@]}" --junit "$(report_file)" -- "sdks/$language/conformance/run.sh" || failed=1
done
exit $failed
