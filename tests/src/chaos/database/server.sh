#!/usr/bin/env bash
# Runs one database server for the chaos test, and initializes its data directory if needed.
#
#   server.sh postgres|mariadb|mysql|etcd|patroni|galera ADDRESS [PEER...]
#
# Runs in the server's own directory and network namespace, and not as root. Patroni's peer is etcd. Galera's peers are
# all its members, and the first one bootstraps the cluster.
set -euo pipefail

kind=$1
address=$2
peers=("${@:3}")
data=$PWD/data
export HOME=$PWD TMPDIR=$PWD LC_ALL=C
PATH=$PATH:/usr/sbin:$(printf '%s\n' /usr/lib/postgresql/*/bin | sort -V | tail -n 1)

serve_postgres() {
  if [ ! -d "$data" ]; then
    initdb --auth=trust --no-sync --encoding=UTF8 --no-locale --username callboard --pgdata "$data"
    echo 'host all all samenet trust' >>"$data/pg_hba.conf"
  fi
  # Frequent checkpoints keep crash recovery short.
  exec postgres -D "$data" -c "listen_addresses=$address" -c port=5432 -c unix_socket_directories= -c max_connections=150 \
    -c shared_buffers=64MB -c checkpoint_timeout=30s -c 'log_line_prefix=%m %p %h ' -c log_lock_waits=on
}

serve_etcd() {
  exec etcd --data-dir "$data" --listen-client-urls "http://$address:2379" --advertise-client-urls "http://$address:2379"
}

serve_patroni() {
  cat >patroni.yml <<YAML
scope: callboard
name: member${address##*.}
restapi: { listen: "$address:8008", connect_address: "$address:8008" }
etcd3: { host: "${peers[0]}:2379" }
watchdog: { mode: "off" }
bootstrap:
  initdb: [no-sync, no-locale, encoding: UTF8, wal-segsize: "2"]
  dcs:
    # Most of an outage is this wait for the dead primary's key to expire.
    ttl: 7
    loop_wait: 1
    retry_timeout: 3
    synchronous_mode: true
    synchronous_mode_strict: true
postgresql:
  listen: $address:5432
  connect_address: $address:5432
  data_dir: $data
  authentication: { superuser: { username: callboard }, replication: { username: replicator } }
  pg_hba: [host all all samenet trust, host replication all samenet trust]
  basebackup: [no-sync, checkpoint: fast]
  use_pg_rewind: true
  remove_data_directory_on_rewind_failure: true
  remove_data_directory_on_diverged_timelines: true
  parameters:
    unix_socket_directories: ""
    shared_buffers: 32MB
    wal_retrieve_retry_interval: 200ms
    # Use System V shared memory, which the kernel frees together with the IPC namespace.
    dynamic_shared_memory_type: sysv
YAML
  # Remove the stale PID file. In a new PID namespace, the old PID may belong to another process.
  rm -f "$data/postmaster.pid"
  # Do not use exec. As PID 1, Patroni logs in its SIGCHLD handler, and deadlocks if the signal interrupts another log
  # call.
  patroni patroni.yml
  exit
}

# The socket path is relative to the data directory, because a socket path is limited to 107 bytes. The limit on
# connection errors is high, so that the server does not block nodes whose connections the test keeps breaking.
mysql_family=(
  --no-defaults "--datadir=$data" "--bind-address=$address" --socket=./socket --pid-file=pid --skip-name-resolve
  --max-connect-errors=1000000 --innodb-buffer-pool-size=64M --innodb-flush-log-at-trx-commit=1 --sync-binlog=1
)
mariadb=("${mysql_family[@]}" --innodb-log-file-size=16M)

install_mariadb() {
  mariadb-install-db --no-defaults "--datadir=$data" --auth-root-authentication-method=normal --skip-test-db \
    --skip-name-resolve --innodb-log-file-size=16M
}

serve_mariadb() {
  [ -d "$data" ] || install_mariadb
  exec mariadbd "${mariadb[@]}"
}

serve_mysql() {
  local options=("${mysql_family[@]}" --innodb-redo-log-capacity=16M --performance-schema=off --loose-mysqlx=off)
  [ -d "$data" ] || mysqld "${options[@]}" --initialize-insecure
  exec mysqld "${options[@]}"
}

serve_galera() {
  local position options=(
    "${mariadb[@]}" --binlog-format=ROW --innodb-autoinc-lock-mode=2 --wsrep-on=ON --wsrep-sst-method=rsync
    --wsrep-provider=/usr/lib/galera/libgalera_smm.so --wsrep-provider-options=gcache.size=64M
    "--wsrep-node-address=$address" "--wsrep-node-name=member${address##*.}"
    "--wsrep-cluster-address=gcomm://$(IFS=,; echo "${peers[*]}")"
  )
  if [ -d "$data/mysql" ]; then
    # Recover the member's position, so that it receives only the transactions that it missed.
    rm -f "$data"/*.pid
    position=$(mariadbd "${options[@]}" --wsrep-recover 2>&1 | sed -n 's/.*Recovered position: *//p') || true
    [ -z "$position" ] || options+=("--wsrep-start-position=$position")
  elif [ "$address" = "${peers[0]}" ]; then
    install_mariadb
    options+=(--wsrep-new-cluster)
  fi
  mkdir -p "$data"
  exec mariadbd "${options[@]}"
}

"serve_$kind"
