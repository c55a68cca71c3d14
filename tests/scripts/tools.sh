#!/usr/bin/env bash
# Installs a tool that tests use into target/tools, once, and prints where it is.
#
#   tests/scripts/tools.sh grpcurl            the gRPC command line, built from source with Go
#   tests/scripts/tools.sh venv NAME PATH...  a Python environment with the given projects or requirement files
#   tests/scripts/tools.sh node FOLDER        installs and builds the Node.js project in FOLDER; prints nothing
#   tests/scripts/tools.sh debian PACKAGE...  Debian packages, if they are missing (needs root or sudo); prints nothing
#   tests/scripts/tools.sh mysql              the programs of MySQL 8, which Debian does not have; needs micromamba
#   tests/scripts/tools.sh elixir             the programs of Elixir and Erlang; needs micromamba
#   tests/scripts/tools.sh dotnet             the folder of the .NET SDK, for DOTNET_ROOT and the PATH; needs micromamba
#   tests/scripts/tools.sh rabbitmq           the programs of RabbitMQ and Erlang; needs micromamba
#   tests/scripts/tools.sh seaweedfs          the program of the S3 server SeaweedFS; needs micromamba
#   tests/scripts/tools.sh kubernetes         the programs of Kubernetes, Helm and CoreDNS; needs micromamba
#   tests/scripts/tools.sh etcd               the programs of etcd, with nss_wrapper in ../lib; needs micromamba
#   tests/scripts/tools.sh nats               nats-server, built from source with Go
#   tests/scripts/tools.sh heavy-only WHAT    fails if a core suite or a check of `make verify` is running
set -euo pipefail

GRPCURL_VERSION=v1.9.3
MYSQL_VERSION=8.4
ELIXIR_VERSION=1.19.5
DOTNET_VERSION=10.0.401
KUBERNETES_VERSION=1.34.3
ETCD_VERSION=3.4.16
NATS_VERSION=v2.14.10
RABBITMQ_VERSION=4.2.5
SEAWEEDFS_VERSION=4.18
SERVICE_POLICY=/usr/sbin/policy-rc.d
root=$(cd "$(dirname "$0")/../.." && pwd)
target=${CARGO_TARGET_DIR:-$root/target}
tools=$target/tools

fail() {
  echo "$*" >&2
  exit 1
}

# Takes a lock, so that only one of several concurrent suites installs a tool. The lock is released when the script
# exits.
one_at_a_time() {
  mkdir -p "$tools"
  exec 9>"$tools/$1.lock"
  flock 9
}

# go_program NAME PACKAGE VERSION: builds a Go program, and prints its path.
go_program() {
  local folder=$tools/$1-$3
  one_at_a_time "$1"
  if [ ! -x "$folder/$1" ]; then
    command -v go >/dev/null || fail "$1 is built from source: install Go (https://go.dev/dl)"
    mkdir -p "$folder"
    # Disabling optimisation cuts the compile time by a third.
    GOBIN=$folder GOFLAGS=-mod=mod go install -gcflags='all=-N -l' "$2@$3" >&2
  fi
  echo "$folder/$1"
}

# Creates a virtual environment, or rebuilds it if its inputs have changed.
venv() {
  local name=$1
  shift
  local folder=$tools/venv-$name inputs
  python3 -c 'import sys; sys.exit(sys.version_info < (3, 15))' || fail "python3 must be Python 3.15 or newer"
  inputs=$(python3 --version && for path in "$@"; do
    # Include the project path in the hash. An editable install points to its source directory, and several clones may
    # share one target directory.
    if [ -d "$path" ]; then realpath "$path" && cat "$path/pyproject.toml"; else cat "$path"; fi
  done | sha256sum)
  one_at_a_time "venv-$name"
  if [ ! -f "$folder/inputs" ] || [ "$(cat "$folder/inputs")" != "$inputs" ]; then
    rm -rf "$folder"
    python3 -m venv "$folder"
    for path in "$@"; do
      if [ -d "$path" ]; then
        "$folder/bin/pip" install --quiet --disable-pip-version-check --editable "$path[dev]" >&2
      else
        "$folder/bin/pip" install --quiet --disable-pip-version-check --requirement "$path" >&2
      fi
    done
    echo "$inputs" >"$folder/inputs"
  fi
  echo "$folder"
}

node() {
  cd "$1"
  # Skip npm ci if the packages are up to date, because it deletes node_modules first.
  [ node_modules/.package-lock.json -nt package-lock.json ] || npm ci --silent --no-audit --no-fund
  npm run --silent prepare
  npm run --silent build
}

# conda NAME PROGRAM PACKAGE...: installs packages from conda-forge, and prints the folder that contains PROGRAM.
conda() {
  local folder=$tools/$1
  one_at_a_time "$1"
  if [ ! -x "$folder/$2" ]; then
    command -v micromamba >/dev/null || fail "installing $1 requires micromamba, which is not on the PATH"
    micromamba create -y -q -p "$folder" -c conda-forge "${@:3}" >&2
  fi
  dirname "$folder/$2"
}

# Fails if the current suite is in the group core or verify, because only heavy suites may need system packages. It
# fails even if the package is already installed, so that a test in the wrong suite fails on every machine.
heavy_only() {
  [[ ! ${CALLBOARD_SUITE_GROUP:-} =~ ^(core|verify)$ ]] ||
    fail "a $CALLBOARD_SUITE_GROUP suite may not use $*: move this test to a heavy suite in tests/suites.toml"
}

debian() {
  heavy_only "the Debian packages $*"
  [ "$(dpkg-query -W -f '${db:Status-Status}\n' "$@" 2>/dev/null | grep -cx installed)" -lt $# ] || return 0
  command -v apt-get >/dev/null || fail "install the equivalent of the Debian packages $*"
  as_root=(env DEBIAN_FRONTEND=noninteractive)
  if [ "$(id -u)" -ne 0 ]; then
    command -v sudo >/dev/null || fail "installing the Debian packages $* takes root or sudo"
    as_root=(sudo -n "${as_root[@]}")
  fi
  local apt=("${as_root[@]}" apt-get -y -qq -o DPkg::Lock::Timeout=600) had_prometheus
  one_at_a_time debian
  # Keep the packages from starting their services during installation. Tests start their own servers.
  if [ ! -e $SERVICE_POLICY ]; then
    printf '#!/bin/sh\nexit 101\n' | "${as_root[@]}" install -m 755 /dev/stdin $SERVICE_POLICY
    trap '"${as_root[@]}" rm -f $SERVICE_POLICY' EXIT
  fi
  had_prometheus=$(command -v prometheus || true)
  "${apt[@]}" update || true
  "${apt[@]}" install --no-install-recommends "$@" || fail "installing $* failed"
  # Disable a newly installed Prometheus service, which would start at every boot and listen on all addresses. Also stop
  # it, because the machine's own policy-rc.d may have allowed it to start.
  if [ -z "$had_prometheus" ] && [[ " $* " == *" prometheus "* ]]; then
    "${as_root[@]}" /usr/sbin/update-rc.d prometheus disable
    [ ! -d /run/systemd/system ] || "${as_root[@]}" systemctl stop prometheus
  fi
}

case ${1:-} in
  debian) [ $# -ge 2 ] || fail "usage: $0 debian PACKAGE..."; debian "${@:2}" >&2 ;;
  heavy-only) heavy_only "${@:2}" ;;
  mysql) conda "mysql-$MYSQL_VERSION" bin/mysqld "mysql-server=$MYSQL_VERSION" "mysql-client=$MYSQL_VERSION" ;;
  elixir) conda "elixir-$ELIXIR_VERSION" bin/mix "elixir=$ELIXIR_VERSION" 'erlang>=27,<28' ;;
  dotnet) conda "dotnet-$DOTNET_VERSION" lib/dotnet/dotnet "dotnet-sdk=$DOTNET_VERSION" ;;
  seaweedfs) conda "seaweedfs-$SEAWEEDFS_VERSION" bin/weed "seaweedfs=$SEAWEEDFS_VERSION" ;;
  rabbitmq) conda "rabbitmq-$RABBITMQ_VERSION" bin/erl "rabbitmq-server=$RABBITMQ_VERSION" 'erlang>=27,<28' ;;
  kubernetes)
    conda "kubernetes-$KUBERNETES_VERSION" bin/coredns kubernetes-{server,node,client}="$KUBERNETES_VERSION" \
      kubernetes-helm=4.2.0 coredns
    ;;
  etcd) conda "etcd-$ETCD_VERSION" bin/etcd "etcd=$ETCD_VERSION" nss_wrapper ;;
  grpcurl) go_program grpcurl github.com/fullstorydev/grpcurl/cmd/grpcurl "$GRPCURL_VERSION" ;;
  nats) go_program nats-server github.com/nats-io/nats-server/v2 "$NATS_VERSION" ;;
  venv) [ $# -ge 3 ] || fail "usage: $0 venv NAME PATH..."; venv "${@:2}" ;;
  node) [ $# -eq 2 ] || fail "usage: $0 node FOLDER"; node "$2" >&2 ;;
  *) fail "usage: $0 grpcurl | venv NAME PATH... | node FOLDER | debian PACKAGE... | mysql | elixir | dotnet | rabbitmq | seaweedfs | kubernetes | etcd | nats | heavy-only WHAT" ;;
esac
