#!/usr/bin/env bash
# Runs tests of callboard-connect. The arguments are those of pytest, such as kafka_tests.py.
set -euo pipefail
cd "$(dirname "$0")"
# shellcheck source=tests/scripts/report.sh
source ../scripts/report.sh

venv=$(../scripts/tools.sh venv connect ../../sdks/python requirements.txt)
exec "$venv/bin/pytest" -p no:cacheprovider --junitxml="$(report_file)" "$@"
