#!/usr/bin/env bash
# Starts the JSON conformance types as an HTTP host behind `callboard proxy`.
# Use it with `callboard-conformance --role host --http-host --level core,cluster,typed-state`.
set -euo pipefail
sdk=$(cd "$(dirname "$0")/.." && pwd)
callboard=${CALLBOARD:-${CARGO_TARGET_DIR:-$sdk/../../target}/debug/callboard}
[ -n "${CALLBOARD_CONFORMANCE_BUILT:-}" ] || (cd "$sdk" && node scripts/bootstrap.mjs conformance >&2)
proxy=(proxy)
[ "${CALLBOARD_CONFORMANCE_MODE:-}" != sidecar ] || proxy+=(--sidecar)
exec "$callboard" "${proxy[@]}" http://127.0.0.1:0 -- node "$sdk/build/conformance/http.js"
