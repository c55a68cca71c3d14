#!/usr/bin/env bash
# Starts a Kubernetes cluster, and runs tests in its network. The arguments are those of pytest, such as fault_tests.py.
set -euo pipefail
cd "$(dirname "$0")"
# shellcheck source=tests/scripts/report.sh
source ../scripts/report.sh

venv=$(../scripts/tools.sh venv kubernetes ../../sdks/python requirements.txt)
# Nothing can be installed from inside the cluster's network.
[[ $# -gt 0 && $* != *backup_tests* ]] || ../scripts/tools.sh seaweedfs >/dev/null
# The kubelet creates sockets in this directory, so its path must be short.
folder=$(mktemp -d -t callboard-k8s-XXXXXX)
trap './cluster.sh "$folder" down && rm -rf "$folder"' EXIT
./cluster.sh "$folder" up || { code=$?; [ $code = 77 ] || tail -n 10 "$folder"/logs/*.log; exit $code; }
./images.sh "$folder" callboard shop
./cluster.sh "$folder" in "$venv/bin/pytest" -p no:cacheprovider --junitxml="$(report_file)" --ignore=reconcile_tests.py "$@"
