#!/usr/bin/env bash
# Runs a private MariaDB or MySQL server for tests, in its own directory, on a free port, with all durability settings
# enabled. The test user has only the privileges that docs/databases.md lists.
#
#   mysql.sh mariadb|mysql start|run [tls]              see postgres.sh, also for stop, halt, crash and again
#   mysql.sh mariadb start|run galera [FOLDER]          starts a Galera cluster, or joins the member in FOLDER
#   mysql.sh mariadb|mysql sql FOLDER STATEMENTS        runs the statements as the administrator
#   mysql.sh mariadb|mysql programs                     prints the directories of the server's programs, in PATH format
#
# Installs MariaDB from Debian's packages, which needs root or sudo. Debian has no MySQL package, so MySQL needs
# micromamba.
set -euo pipefail

OWNER=$(id -un)
# shellcheck source=tests/scripts/daemon.sh
source "$(dirname "$0")/daemon.sh"

flavor=${1:-}
case $flavor in
mariadb)
    BIN=/usr/sbin:/usr/bin
    "$tools" debian mariadb-server
    ;;
mysql) BIN=$("$tools" mysql) ;;
*) main ;;
esac
shift
PATH=$BIN:$PATH

sql() { "$flavor" --no-defaults --socket="$1/socket" --user=root --batch --skip-column-names --execute="$2"; }

launch() {
    "${flavor}d" --defaults-file="$1/settings" --port="$(cat "$1/port")" </dev/null >>"$1/log" 2>&1 &
    echo $! >"$1/pid"
    disown
    until sql "$1" 'SELECT count(*) FROM mysql.db' >/dev/null 2>&1; do
        is_running "$(cat "$1/pid")" || return 1
        sleep 0.1
    done
}

# Prints the Galera settings. A joining member copies its data from the existing member.
galera() {
    free_port >"$1/group"
    cat <<SETTINGS
wsrep_on = ON
wsrep_provider = /usr/lib/galera/libgalera_smm.so
wsrep_cluster_address = gcomm://${2:+127.0.0.1:$(cat "$2/group")}
wsrep_node_address = 127.0.0.1:$(cat "$1/group")
wsrep_sst_receive_address = 127.0.0.1:$(free_port)
wsrep_provider_options = "gmcast.listen_addr=tcp://127.0.0.1:$(cat "$1/group");ist.recv_addr=127.0.0.1:$(free_port);gcache.size=32M"
binlog_format = ROW
innodb_autoinc_lock_mode = 2
SETTINGS
}

create() {
    local folder=$1 how=${2:-} beside=${3:-}
    # Do not run Galera as root. A new member receives its data through rsync, which does not write files as root.
    if [ "$how" = galera ] && [ "$(id -u)" -eq 0 ]; then OWNER=mysql; chown mysql "$folder"; fi
    cat >"$folder/settings" <<SETTINGS
[mysqld]
user = $OWNER
datadir = $folder/data
tmpdir = $folder
socket = $folder/socket
bind_address = 127.0.0.1
skip_name_resolve
max_connections = 200
innodb_flush_log_at_trx_commit = 1
sync_binlog = 1
# Use one file for all tables, because tests create thousands of them.
innodb_file_per_table = OFF
performance_schema = OFF
loose_mysqlx = OFF
SETTINGS
    if [ -n "$beside" ]; then
        as_owner mkdir "$folder/data"
    elif [ "$flavor" = mariadb ]; then
        mariadb-install-db --defaults-file="$folder/settings" --auth-root-authentication-method=normal --skip-test-db
    else
        mysqld --defaults-file="$folder/settings" --initialize-insecure
    fi >"$folder/log" 2>&1 || die "no data folder was made: $(cat "$folder/log")"
    case $how in
    galera) galera "$folder" "$beside" ;;
    tls) certificates "$folder" && printf "ssl_%s = $folder/%s\n" ca ca.pem cert server.pem key server.key ;;
    esac >>"$folder/settings"
    launch_anywhere "$folder"
    [ -n "$beside" ] || sql "$folder" "DROP USER IF EXISTS root@'127.0.0.1', root@'::1'; CREATE DATABASE $USER_NAME;
        CREATE USER $USER_NAME IDENTIFIED BY '$PASSWORD';
        GRANT SELECT, INSERT, UPDATE, DELETE, CREATE, ALTER, INDEX ON *.* TO $USER_NAME"
}

url() { echo "mysql://$USER_NAME:$PASSWORD@127.0.0.1:$(cat "$1/port")/$USER_NAME"; }

halt() { end_process TERM "$1/pid"; }

crash() { end_process KILL "$1/pid"; }

remove() { crash "$1"; rm -rf "$1"; }

case "${1:-}" in
programs) echo "$BIN" ;;
sql) sql "$2" "$3" ;;
*) main "$@" ;;
esac
