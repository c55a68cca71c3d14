#!/usr/bin/env bash
# Runs `chaos.sh full-database` on MariaDB.
#
#   tests/scripts/full-mariadb.sh [OPTION...]    options are those of callboard-chaos
#
# MariaDB 10.11 sometimes loses or corrupts a row that it updates on a full disk, also with plain SQL and no Callboard.
# Such a run says nothing about the nodes, so it is repeated if the logs report that damage. Any other failure is final.
set -euo pipefail

ATTEMPTS=3
DAMAGE='the database has lost committed revisions|InnoDB: We detected index corruption'

output=$(mktemp)
trap 'rm -f "$output"' EXIT
for attempt in $(seq $ATTEMPTS); do
  if "$(dirname "$0")/chaos.sh" full-database "$@" --database mariadb | tee "$output"; then
    exit 0
  fi
  folder=$(sed -n 's/^history and logs are in //p' "$output")
  [[ -d $folder ]] || exit 1
  grep -E --max-count=1 "$DAMAGE" "$folder"/*.log || exit 1
  echo "MariaDB damaged a table in attempt $attempt of $ATTEMPTS"
done
exit 1
