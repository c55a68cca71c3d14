#!/usr/bin/env bash
# Runs measure.py in the Python environment of the connector tests. `callboard-bench run` starts this script.
set -euo pipefail
root=$(cd "$(dirname "$0")/../.." && pwd)

venv=$("$root/tests/scripts/tools.sh" venv connect "$root/sdks/python" "$root/tests/connect/requirements.txt")
export PYTHONPATH=$root/tests/connect:$root/tests/proxy
exec "$venv/bin/python" "$root/bench/connectors/measure.py" "$@"
