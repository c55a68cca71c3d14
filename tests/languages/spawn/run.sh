#!/usr/bin/env bash
# Runs the Spawn application of tests/proxy/languages_tests.py. With the argument `build`, only builds it.
set -euo pipefail
cd "$(dirname "$0")/../../.."

[ "${1:-}" = build ] || exec node tests/languages/spawn/app.mjs
