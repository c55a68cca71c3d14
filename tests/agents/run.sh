#!/usr/bin/env bash
# Checks and tests the adapter for Pydantic AI, or the example that uses it. CALLBOARD is the path of the node's binary.
#
#   tests/agents/run.sh adapter|example [PYTEST_ARGUMENT...]
set -euo pipefail
cd "$(dirname "$0")/../.."
# shellcheck source=tests/scripts/report.sh
source tests/scripts/report.sh

venv=$(tests/scripts/tools.sh venv agents sdks/python examples/ai-agent/requirements.txt tests/agents/requirements.txt)
CALLBOARD=$(realpath "${CALLBOARD:-target/debug/callboard}")
export CALLBOARD PATH=${CALLBOARD%/*}:$PATH

case ${1:-} in
  adapter)
    cd tests/agents
    check ruff "$venv/bin/ruff" check --no-cache .
    check mypy "$venv/bin/mypy"
    ;;
  example)
    node sdks/typescript/scripts/bootstrap.mjs
    cd examples/ai-agent
    check mypy "$venv/bin/mypy" --config-file= --strict ./*.py tests/*.py
    ;;
  *) echo "usage: $0 adapter|example [PYTEST_ARGUMENT...]" >&2 && exit 2 ;;
esac
"$venv/bin/pytest" -p no:cacheprovider --junitxml="$(report_file)" "${@:2}"
