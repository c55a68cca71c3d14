#!/usr/bin/env bash
# Runs the Python host of tests/proxy/languages_tests.py. With the argument `build`, only builds it.
set -euo pipefail
cd "$(dirname "$0")/../../.."

venv=$(tests/scripts/tools.sh venv python sdks/python)
[ "${1:-}" = build ] || exec "$venv/bin/python" tests/languages/python/relay.py
