#!/usr/bin/env bash
# Three nodes under load on a database of three members, of which the one in use is killed again and again. Prints the table of
# outages, and fails if a call failed, anything was lost or doubled, or a node ended.
#
#   tests/scripts/failover.sh patroni|galera [--kills 5] [OPTION...]    further options are those of callboard-chaos
#
# Needs root, or a kernel that grants user namespaces. Installs the database from Debian's packages if it is not there.
set -euo pipefail

cd "$(dirname "$0")/../.."

case ${1:-} in
  patroni)
    programs=$(tests/scripts/postgres.sh programs)
    tests/scripts/tools.sh debian patroni python3-etcd etcd-server
    ;;
  galera)
    programs=$(tests/scripts/mysql.sh mariadb programs)
    tests/scripts/tools.sh debian galera-4 rsync
    ;;
  *)
    echo "usage: $0 patroni|galera [--kills N] [OPTION...]" >&2
    exit 2
    ;;
esac

cargo build --quiet --locked --bins
PATH=$programs:$PATH exec "${CARGO_TARGET_DIR:-target}/debug/callboard-chaos" --clients 24 --rate 100 failover "$@"
