#!/usr/bin/env bash
# Builds the images in docker/ and runs the cluster of compose.yaml in a private Docker engine: three nodes, PostgreSQL,
# and a host in each language. Follows docs/cluster.md: a node and a host are killed under load, and the totals must be
# exact.
#
# No image is pulled: debootstrap creates the base image, and the other images use prebuilt artifacts. The engine runs
# in its own network namespace and is removed afterwards. Needs root. Exits with code 77 if the engine cannot start.
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
cd "$root"
target=${CARGO_TARGET_DIR:-$root/target}
base_tar=$target/tools/docker-base-$({ node --version; python3 --version; java --version; } | cksum | cut -d' ' -f1).tar
given=$root/target/docker

fail() {
  echo "docker: $*" >&2
  exit 1
}
say() { printf '\n%s\n' "$*"; }

# The test runner reports exit code 77 as a skip, with the last line as the reason.
no_engine() {
  echo "no Docker engine can run here: $*" >&2
  exit 77
}

[ "$(id -u)" -eq 0 ] || no_engine "only root can start an engine"

# === tools ===

need() { command -v "$1" >/dev/null || [ -x "$1" ]; }

install_tools() {
  if need /usr/bin/docker && need dockerd && need docker-compose && need debootstrap && need iptables; then return; fi
  tests/scripts/tools.sh debian docker.io docker-compose debootstrap iptables iproute2
}

# copy_runtime TREE PROGRAM FOLDER NAME: copies an installation to /opt/NAME, and puts its program on the PATH.
copy_runtime() {
  cp -a "$(realpath "$3")" "$1/opt/$4"
  ln -s "/opt/$4/bin/$2" "$1/usr/local/bin/$2"
  # The file sorts last, so that Debian's programs keep their own libraries.
  echo "/opt/$4/lib" >"$1/etc/ld.so.conf.d/zz-$4.conf"
  chroot "$1" ldconfig
}

# Builds one base image that replaces the official images of PostgreSQL, Node, Python and Java.
make_base() {
  [ -f "$base_tar" ] && return
  local mirror tree
  mirror=$(sed -nE 's/^(deb|URIs:)[^h]*(https?:[^ ]+).*/\2/p' /etc/apt/sources.list /etc/apt/sources.list.d/* 2>/dev/null | head -n 1) || true
  [ -n "$mirror" ] || fail "cannot build the base image: no Debian mirror is configured"
  mkdir -p "$target/tools"
  tree=$(mktemp -d "$target/docker-base.XXXXXX")
  debootstrap --variant=minbase --include=postgresql,python3,ca-certificates,libstdc++6,libatomic1 bookworm "$tree" "$mirror" >"$target/debootstrap.log" ||
    fail "failed to build the base image; see $target/debootstrap.log"
  chroot "$tree" apt-get clean
  # Debian's runtimes are older than the SDKs need, so the image gets those of this machine.
  cp -L "$(command -v node)" "$tree/usr/local/bin/node"
  copy_runtime "$tree" python3 "$(python3 -c 'import sys; print(sys.base_prefix)')" python
  copy_runtime "$tree" java "$(dirname "$(dirname "$(realpath "$(command -v java)")")")" java
  mkdir -p "$tree/var/lib/postgresql/data"
  chroot "$tree" chown postgres:postgres /var/lib/postgresql/data
  tar -C "$tree" -cf "$base_tar.new" . && mv "$base_tar.new" "$base_tar"
  rm -rf "$tree"
}

# Collects prebuilt artifacts, so that the image builds do not compile them again.
gather() {
  cargo build --quiet --locked --bin callboard --bin callboard-connect --bin callboard-operator
  for language in typescript python java; do tests/scripts/incrementor.sh build "$language"; done
  rm -rf "$given" && mkdir -p "$given"/{typescript/sdks,typescript/examples/incrementor,python/site,java}
  cp "$target"/debug/callboard{,-connect,-operator} "$given/"
  strip --strip-debug "$given"/callboard{,-connect,-operator}
  cp -a sdks/typescript "$given/typescript/sdks/"
  cp -a examples/incrementor/typescript "$given/typescript/examples/incrementor/"
  cp -a examples/incrementor/python "$given/python/host"
  local venv
  venv=$(tests/scripts/tools.sh venv python sdks/python)
  "$venv/bin/pip" install --quiet --disable-pip-version-check --target "$given/python/site" ./sdks/python
  cp -a examples/incrementor/java/target/{incrementor.jar,lib} "$given/java/"
}

# === the engine ===

namespace=cbdk$$
engine=
state=

finish() {
  local code=$?
  set +e
  if [ -n "$engine" ]; then
    if [ $code -ne 0 ]; then compose logs --tail 40 >&2; fi
    inside make --silent down >/dev/null 2>&1
    kill "$engine" && wait "$engine" 2>/dev/null
  fi
  ip netns del "$namespace" 2>/dev/null
  [ -z "$state" ] || rm -rf "$state"
  rm -rf "$given"
  exit $code
}

# Runs a command in the engine's network namespace, where the containers are reachable.
inside() { nsenter --net="/var/run/netns/$namespace" env PATH="/usr/bin:$target/debug:$PATH" "$@"; }
compose() { inside docker/compose.sh "$@"; }

start_engine() {
  state=$(mktemp -d /var/tmp/callboard-docker.XXXXXX)
  export DOCKER_HOST=unix://$state/docker.sock
  ip netns add "$namespace" || no_engine "cannot create a network namespace"
  ip -n "$namespace" link set lo up
  nsenter --net="/var/run/netns/$namespace" dockerd --data-root "$state/data" --exec-root "$state/run" \
    --pidfile "$state/pid" -H "$DOCKER_HOST" >"$target/dockerd.log" 2>&1 &
  engine=$!
  until inside docker version >/dev/null 2>&1; do
    if ! kill -0 "$engine" 2>/dev/null; then
      engine=
      no_engine "dockerd exited: $(tail -n 1 "$target/dockerd.log")"
    fi
    sleep 0.2
  done
}

# === the test ===

export CALLBOARD_BASE=callboard-slim CALLBOARD_CERTIFICATES_BASE=callboard-base
export CALLBOARD_RUST_BASE=callboard-base CALLBOARD_NODE_BASE=callboard-base \
  CALLBOARD_PYTHON_BASE=callboard-base CALLBOARD_MAVEN_BASE=callboard-base CALLBOARD_JAVA_BASE=callboard-base \
  POSTGRES_IMAGE=callboard-base CALLBOARD_BINARY=given CALLBOARD_TYPESCRIPT=typescript-given \
  CALLBOARD_PYTHON=python-given CALLBOARD_JAVA=java-given
CALLBOARD_SECRET=$(head -c 32 /dev/urandom | base64)
export CALLBOARD_SECRET CALLBOARD_COMPOSE=../tests/docker/compose.yaml
# By default, Compose 1 waits one minute for each engine response, and stopping a node can take 40 s of that.
export COMPOSE_HTTP_TIMEOUT=600

# Runs the commands of the manual's walk-through in one shell, and compares their output with the manual.
walk_through() {
  python3 tests/scripts/readme_story.py docs/cluster.md cluster >"$target/walk-through.sh"
  inside bash "$target/walk-through.sh"
}

# Builds the nodes' base image, which has no CA certificates, like debian:bookworm-slim. The test's Docker engine has no
# network for apt, so the Dockerfile copies the CA bundle from the full base image.
make_slim_base() {
  printf 'FROM callboard-base\nRUN rm -rf /etc/ssl/certs /usr/lib/ssl /usr/share/ca-certificates\n' |
    inside docker build --quiet --tag callboard-slim - >/dev/null
}

check_image() {
  [ "$(inside docker image inspect --format '{{.Config.User}}' callboard)" = 65532:65532 ] || fail "a node runs as root"
  inside docker run --rm --entrypoint grep callboard -q 'BEGIN CERTIFICATE' /etc/ssl/certs/ca-certificates.crt ||
    fail "the image trusts no CA"
  for program in callboard-connect callboard-operator; do
    inside docker run --rm --entrypoint $program callboard --version >/dev/null || fail "$program does not run in the image"
  done
  # Check the image's default admin address here. The walk-through does not use it, because compose.yaml overrides it.
  inside docker run --rm --env CALLBOARD__LISTEN__TLS_CERT=/certs/server.pem --env CALLBOARD__ACCESS__REQUIRED=true \
    callboard config view >/dev/null || fail "the image's settings are invalid with TLS and authentication enabled"
}

trap finish EXIT
install_tools
say "Building the base image, the binary and the hosts"
make_base
gather
say "Starting a private engine and the cluster"
start_engine
inside docker import "$base_tar" callboard-base >/dev/null
make_slim_base
say "Running the walk-through in docs/cluster.md"
walk_through || fail "the walk-through in docs/cluster.md failed"
check_image
say "docker: the cluster behaves as docs/cluster.md describes"
