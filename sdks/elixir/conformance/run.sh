#!/usr/bin/env bash
# Starts the conformance types as an HTTP host behind `callboard proxy`.
set -euo pipefail
sdk=$(cd "$(dirname "$0")/.." && pwd)
callboard=${CALLBOARD:-${CARGO_TARGET_DIR:-$sdk/../../target}/debug/callboard}
# shellcheck source=sdks/elixir/toolchain.sh
source "$sdk/toolchain.sh"
[ -n "${CALLBOARD_CONFORMANCE_BUILT:-}" ] || (cd "$sdk" && MIX_ENV=conformance mix compile >&2)
proxy=(proxy)
[ "${CALLBOARD_CONFORMANCE_MODE:-}" != sidecar ] || proxy+=(--sidecar)
exec "$callboard" "${proxy[@]}" http://127.0.0.1:0 -- \
  elixir -pa "$sdk/_build/conformance/lib/callboard/ebin" -e 'Conformance.main()' >&2
