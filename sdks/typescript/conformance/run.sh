#!/usr/bin/env bash
# Compiles the conformance program if it is out of date, then starts it.
set -euo pipefail
cd "$(dirname "$0")/.."
[ -n "${CALLBOARD_CONFORMANCE_BUILT:-}" ] || node scripts/bootstrap.mjs conformance >&2
exec node build/conformance/main.js
