#!/usr/bin/env bash
# Runs a private PostgreSQL server for tests, in its own directory, on a free port, with all durability settings
# enabled.
#
#   postgres.sh start          starts a server in the background; prints its URL, then its directory
#   postgres.sh run            runs a server until standard input closes, then removes the directory
#                              both accept `tls` to enable TLS, or `standby URL` to start a standby of that server
#   postgres.sh stop FOLDER    stops the server and removes the directory
#   postgres.sh halt FOLDER    stops the server and keeps the directory
#   postgres.sh crash FOLDER   kills the server with SIGKILL
#   postgres.sh again FOLDER   restarts the server on the same port after halt or crash
#   postgres.sh programs       prints the directory of the server's programs
#
# Installs the server from Debian's packages if it is missing, which needs root or sudo. If this script runs as root,
# the server runs as the user postgres.
set -euo pipefail

OWNER=postgres
# shellcheck source=tests/scripts/daemon.sh
source "$(dirname "$0")/daemon.sh"

programs() {
    local candidate
    for candidate in $(ls -d /usr/lib/postgresql/*/bin 2>/dev/null | sort -rV) \
        "$(dirname "$(command -v initdb 2>/dev/null || echo /nowhere/initdb)")"; do
        [ -x "$candidate/initdb" ] && [ -x "$candidate/pg_ctl" ] && { echo "$candidate"; return; }
    done
    return 1
}

launch() {
    local folder=$1
    # Retry, because the shared memory of a killed server lingers briefly.
    for _ in $(seq 50); do
        if as_owner "$BIN/pg_ctl" -D "$folder/data" -l "$folder/log" -w -t 60 \
            -o "-p $(cat "$folder/port")" start >/dev/null 2>&1; then
            return
        fi
        sleep 0.2
    done
    return 1
}

create() {
    local folder=$1
    if [ "${2:-}" = standby ]; then
        as_owner "$BIN/pg_basebackup" -d "$3?sslmode=disable" -D "$folder/data" --write-recovery-conf --checkpoint=fast --no-sync
        echo "unix_socket_directories = '$folder'" >>"$folder/data/postgresql.conf"
        launch_anywhere "$folder"
        return
    fi
    echo "$PASSWORD" >"$folder/password"
    chmod 644 "$folder/password"
    # Use md5, because tests connect thousands of times and SCRAM is slow by design. Roles that tests create use SCRAM.
    as_owner "$BIN/initdb" -D "$folder/data" -U "$USER_NAME" --pwfile="$folder/password" \
        --auth=md5 --encoding=UTF8 --locale=C.UTF-8 --no-sync >/dev/null
    as_owner tee -a "$folder/data/postgresql.conf" >/dev/null <<CONF
listen_addresses = '127.0.0.1'
unix_socket_directories = '$folder'
max_connections = 300
# Keep WAL replay on a standby from cancelling a test's statement.
max_standby_archive_delay = -1
max_standby_streaming_delay = -1
password_encryption = scram-sha-256
fsync = on
full_page_writes = on
synchronous_commit = on
CONF
    if [ "${2:-}" = tls ]; then
        certificates "$folder"
        printf "ssl = on\nssl_%s_file = '$folder/%s'\n" ca ca.pem cert server.pem key server.key >>"$folder/data/postgresql.conf"
        as_owner sed -i '1i hostssl all certified all cert\nhostssl all plain all reject' "$folder/data/pg_hba.conf"
    fi
    launch_anywhere "$folder"
    "$BIN/psql" -q "$(url "$folder" postgres)" -c "CREATE DATABASE $USER_NAME"
}

url() { echo "postgres://$USER_NAME:$PASSWORD@127.0.0.1:$(cat "$1/port")/${2:-$USER_NAME}"; }

halt() { as_owner "$BIN/pg_ctl" -D "$1/data" -m immediate -w stop >/dev/null 2>&1 || true; }

crash() {
    local postmaster
    postmaster=$(head -1 "$1/data/postmaster.pid")
    local children
    children=$(ps -o pid= --ppid "$postmaster" || true)
    # Stop all processes first. Otherwise, the postmaster could restart a child, or a child could send its client an error.
    # shellcheck disable=SC2086
    kill -STOP "$postmaster" $children 2>/dev/null || true
    # shellcheck disable=SC2086
    kill -9 "$postmaster" $children 2>/dev/null || true
    while kill -0 "$postmaster" 2>/dev/null; do sleep 0.02; done
}

remove() { halt "$1"; rm -rf "$1"; }

BIN=$(programs) || { "$tools" debian postgresql; BIN=$(programs) || die "PostgreSQL was installed and is not found"; }

if [ "${1:-}" = programs ]; then echo "$BIN"; else main "$@"; fi
