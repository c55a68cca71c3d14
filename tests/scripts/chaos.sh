#!/usr/bin/env bash
# Builds everything that the chaos test needs, and runs it with hosts in three languages.
#
#   tests/scripts/chaos.sh [run|rolling|health|full-database|self-test] [OPTION...]    options are those of callboard-chaos
#
# Needs root, or a kernel that grants user namespaces. Installs the server that --database names if there is none.
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
cd "$root"
target=${CARGO_TARGET_DIR:-$root/target}
hosts=$root/tests/src/chaos/hosts

cargo build --quiet --locked --bins
# The folder of Debian's database programs also has its older Python and Node.js.
toolchains=$PATH
if [[ " $* " =~ \ --database[\ =](mariadb|mysql)\  ]]; then
  PATH=$(tests/scripts/mysql.sh "${BASH_REMATCH[1]}" programs):$PATH
else
  PATH=$(tests/scripts/postgres.sh programs):$PATH
fi
export PATH

command=${1:-run}
shift || true
case $command in
  health)
    # With these timeouts, a slow machine does not cause elections of its own.
    export CALLBOARD__CLUSTER__LEASE_MS=4000 CALLBOARD__CLUSTER__LEASE_MARGIN_MS=400
    export CALLBOARD__CLUSTER__ELECTION_MIN_MS=1000 CALLBOARD__CLUSTER__ELECTION_MAX_MS=1500
    exec "$target/debug/callboard-chaos" health "$@"
    ;;
  self-test | full-database) exec "$target/debug/callboard-chaos" "$command" "$@" ;;
  run) set -- "$@" ;;
  rolling) set -- rolling "$@" ;;
  *)
    echo "usage: $0 [run|rolling|health|full-database|self-test] [OPTION...]" >&2
    exit 2
    ;;
esac

venv=$(PATH=$toolchains tests/scripts/tools.sh venv python sdks/python)
node=$(PATH=$toolchains command -v node)
PATH=$toolchains tests/scripts/tools.sh node "$hosts/typescript"

exec "$target/debug/callboard-chaos" "$@" \
  --host "python:$hosts/python:$venv/bin/python main.py" \
  --host "typescript:$hosts/typescript:$node build/main.js"
