#!/usr/bin/env bash
# Tests the MCP endpoint. CALLBOARD is the path of the node's binary. The arguments go to pytest.
set -euo pipefail
cd "$(dirname "$0")/../.."
# shellcheck source=tests/scripts/report.sh
source tests/scripts/report.sh

tests/scripts/tools.sh node tests/mcp
venv=$(tests/scripts/tools.sh venv mcp sdks/python tests/mcp/requirements.txt)
cd tests/mcp
"$venv/bin/pytest" -p no:cacheprovider --junitxml="$(report_file)" "$@"
