#!/usr/bin/env bash
# Writes the data folders of a release into this folder, for upgrade.rs. Run it once per release that changes a stored format.
#
#   tests/tests/it/upgrade/write.sh BINARY COMMIT [STORE...]    stores: sqlite encrypted postgres mysql
set -euo pipefail

[ $# -ge 2 ] || { sed -n '2,4s/^# \?//p' "$0" >&2; exit 2; }
here=$(cd "$(dirname "$0")" && pwd)
scripts=$here/../../../scripts
binary=$(realpath "$1") commit=$2 stores=("${@:3}")
[ ${#stores[@]} -gt 0 ] || stores=(sqlite encrypted postgres mysql)
(cd "$here/../../../../sdks/typescript" && npm run --silent bootstrap)

callboard() { "$binary" -q "$@" >/dev/null; }

fill() {
  node "$here/host.mjs"
  callboard schedule create hourly Counter/a add -d 1 --every 1h --paused
  callboard keys create shop --role caller
  callboard quotas set default --actors 1000
  # Take a snapshot now, so that the archive has some cluster metadata in the snapshot and the rest only in the log.
  callboard cluster snapshot
  callboard schedule create nightly Counter/a add -d 1 --cron '0 3 * * *' --zone Europe/Berlin --from 2099-01-01T00:00:00Z
  callboard schedule create reminder Counter/a add -d 1 --at 2099-01-01T00:00:00Z
  callboard keys create web --role viewer
  callboard types policy Counter strict
  callboard rollout set Counter v2=50 v3=50
  # No host is connected, so this call stays in the store.
  callboard invoke Counter/a add -d 5 --async
}

write() (
  store=$1 scratch=$(mktemp -d) node='' database=''
  case $store in
    sqlite) ;;
    encrypted) export CALLBOARD__STORE__ENCRYPTION_KEYS=first:AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8= ;;
    postgres) server=("$scripts/postgres.sh") ;;
    mysql) server=("$scripts/mysql.sh" mariadb) ;;
    *) echo "there is no store \"$store\"" >&2; exit 2 ;;
  esac
  trap '[ -z "$node" ] || kill -9 "$node"; [ -z "$database" ] || "${server[@]}" stop "$database"; rm -rf "$scratch"' EXIT
  if [ -v server ]; then
    { read -r CALLBOARD__STORE__URL && read -r database; } <<<"$("${server[@]}" start)"
    export CALLBOARD__STORE__URL
  fi

  mkfifo "$scratch/ready"
  "$binary" -o jsonl -q dev --port 0 --admin-port 0 --data "$scratch/data" >"$scratch/ready" &
  node=$!
  CALLBOARD_SERVER=$(head -n 1 "$scratch/ready" | sed -E 's/.*"address":"([^"]*)".*/\1/')
  export CALLBOARD_SERVER
  fill
  [ -v server ] || callboard backup --full "$scratch/full.backup"
  # A killed node leaves its write-ahead log behind, which a later release must read too.
  kill -9 "$node"
  wait "$node" || node=''

  case $store in
    postgres)
      "$("${server[@]}" programs)/pg_dump" --no-owner --no-privileges --rows-per-insert 1000 "$CALLBOARD__STORE__URL" |
        grep -vE '^\\(un)?restrict' >"$scratch/data/store.sql"
      ;;
    mysql) mariadb-dump --no-defaults --socket="$database/socket" --user=root --hex-blob callboard >"$scratch/data/store.sql" ;;
    *) tar -czf "$here/$commit-$store-backup.tar.gz" -C "$scratch" full.backup ;;
  esac
  tar -czf "$here/$commit-$store.tar.gz" -C "$scratch/data" .
)

for store in "${stores[@]}"; do write "$store"; done
