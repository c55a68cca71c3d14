#!/usr/bin/env bash
# Starts the conformance types behind `callboard proxy`. See tests/conformance.md.
set -euo pipefail
# shellcheck source=sdks/dotnet/env.sh
source "$(dirname "$0")/../env.sh"
callboard=${CALLBOARD:-${CARGO_TARGET_DIR:-$dotnet_sdk/../../target}/debug/callboard}
[ -n "${CALLBOARD_CONFORMANCE_BUILT:-}" ] || dotnet_release build "$dotnet_sdk/conformance"
proxy=(proxy)
[ "${CALLBOARD_CONFORMANCE_MODE:-}" != sidecar ] || proxy+=(--sidecar)
exec "$callboard" "${proxy[@]}" http://127.0.0.1:0 -- dotnet "$dotnet_sdk/conformance/bin/Release/net10.0/Conformance.dll"
