#!/usr/bin/env bash
# Runs PgBouncer with default settings in front of a postgres.sh server. The commands are those of postgres.sh:
#
#   pgbouncer.sh start|run session|transaction HOST:PORT
#   pgbouncer.sh stop FOLDER
set -euo pipefail

OWNER=nobody
# shellcheck source=tests/scripts/daemon.sh
source "$(dirname "$0")/daemon.sh"
PATH=$PATH:/usr/sbin

create() {
    echo "\"$USER_NAME\" \"$PASSWORD\"" >"$1/users"
    mode=$2 server=$3
    launch_anywhere "$1"
}

launch() {
    cat >"$1/settings" <<SETTINGS
[databases]
* = host=${server%:*} port=${server#*:}
[pgbouncer]
pool_mode = $mode
listen_addr = 127.0.0.1
listen_port = $(cat "$1/port")
unix_socket_dir =
auth_type = md5
auth_file = $1/users
pidfile = $1/pid
; Each test has a database, and so a pool, of its own.
server_idle_timeout = 2
max_client_conn = 500
SETTINGS
    as_owner pgbouncer "$1/settings" >"$1/log" 2>&1 &
    until grep -qs 'process up' "$1/log"; do
        is_running $! || return 1
        sleep 0.02
    done
}

url() { echo "postgres://$USER_NAME:$PASSWORD@127.0.0.1:$(cat "$1/port")/$USER_NAME"; }

remove() { end_process KILL "$1/pid"; rm -rf "$1"; }

command -v pgbouncer >/dev/null || "$tools" debian pgbouncer
main "$@"
