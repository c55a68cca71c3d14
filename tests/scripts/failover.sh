#!/usr/bin/env bash
# Runs three nodes under load on a three-member database, and repeatedly kills the active member. Prints a table of
# outages. Fails if a call fails, an update is lost or duplicated, or a node exits.
#
#   tests/scripts/failover.sh patroni|galera [--kills 5] [OPTION...]    other options are passed to callboard-chaos
#
# Needs root, or a kernel that allows user namespaces. Installs the database from Debian's packages if it is missing.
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
