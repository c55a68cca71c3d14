#!/usr/bin/env bash
# Tests the operator against a Kubernetes control plane on loopback. It needs no root. The arguments are those of pytest.
set -euo pipefail
cd "$(dirname "$0")"
# shellcheck source=tests/scripts/report.sh
source ../scripts/report.sh

venv=$(../scripts/tools.sh venv kubernetes ../../sdks/python requirements.txt)
PATH=$(../scripts/tools.sh kubernetes):$(../scripts/tools.sh etcd):$PATH
folder=$(mktemp -d -t callboard-operator-XXXXXX)
trap 'rm -rf "$folder"' EXIT
unset {http,https,all}_proxy {HTTP,HTTPS,ALL}_PROXY
export KUBERNETES_FOLDER=$folder KUBERNETES_TIMEOUT=${KUBERNETES_TIMEOUT:-90} KUBECONFIG=$folder/admin.conf KUBECACHEDIR=$folder/cache
"$venv/bin/pytest" -p no:cacheprovider --junitxml="$(report_file)" reconcile_tests.py "$@" ||
  { tail -n 15 "$folder"/logs/*.txt; exit 1; }
