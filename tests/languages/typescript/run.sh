#!/usr/bin/env bash
# Runs the TypeScript host of tests/proxy/languages_tests.py. With the argument `build`, only builds it.
set -euo pipefail
cd "$(dirname "$0")/../../.."

[ "${1:-}" != build ] || exec tests/scripts/tools.sh node tests/languages/typescript
exec node tests/languages/typescript/build/main.js
