#!/usr/bin/env bash
# Runs measure.py in the Python environment of the connector tests. `callboard-bench run` starts this script.
set -euo pipefail
root=$(cd "$(dirname "$0")/../../.." && pwd)

venv=$("$root/tests/scripts/tools.sh" venv connect "$root/sdks/python" "$root/tests/connectors/requirements.txt")
export PYTHONPATH=$root/tests/benchmarks/common:$root/tests/connectors:$root/tests/proxy
exec "$venv/bin/python" "$root/tests/benchmarks/connectors/measure.py" "$@"
