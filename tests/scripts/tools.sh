#!/usr/bin/env bash
# Installs a tool that tests use into target/tools, once, and prints where it is.
#
#   tests/scripts/tools.sh grpcurl            the gRPC command line, built from source with Go
#   tests/scripts/tools.sh venv NAME PATH...  a Python environment with the given projects or requirement files
#   tests/scripts/tools.sh node FOLDER        the packages of a Node program there, and the program built; prints nothing
#   tests/scripts/tools.sh debian PACKAGE     a package of the system, which takes root or sudo; prints nothing
set -euo pipefail

GRPCURL_VERSION=v1.9.3
root=$(cd "$(dirname "$0")/../.." && pwd)
target=${CARGO_TARGET_DIR:-$root/target}
tools=$target/tools

fail() {
  echo "$*" >&2
  exit 1
}

# Tiers run side by side: one installs, the others wait for it and find it done. The lock ends with this script.
one_at_a_time() {
  mkdir -p "$tools"
  exec 9>"$tools/$1.lock"
  flock 9
}

grpcurl() {
  local folder=$tools/grpcurl-$GRPCURL_VERSION
  one_at_a_time grpcurl
  if [ ! -x "$folder/grpcurl" ]; then
    command -v go >/dev/null || fail "grpcurl is built from source: install Go (https://go.dev/dl)"
    mkdir -p "$folder"
    # Compiling it without optimising takes a third less.
    GOBIN=$folder GOFLAGS=-mod=mod go install -gcflags='all=-N -l' \
      "github.com/fullstorydev/grpcurl/cmd/grpcurl@$GRPCURL_VERSION" >&2
  fi
  echo "$folder/grpcurl"
}

# The environment is rebuilt when what it was made from changes.
venv() {
  local name=$1
  shift
  local folder=$tools/venv-$name inputs
  inputs=$(for path in "$@"; do
    if [ -d "$path" ]; then cat "$path/pyproject.toml"; else cat "$path"; fi
  done | sha256sum)
  one_at_a_time "venv-$name"
  if [ ! -f "$folder/inputs" ] || [ "$(cat "$folder/inputs")" != "$inputs" ]; then
    command -v python3 >/dev/null || fail "install Python 3.11 or newer"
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
  # Installs only what is not there: npm ci would throw everything away first.
  [ node_modules/.package-lock.json -nt package-lock.json ] || npm ci --silent --no-audit --no-fund
  npm run --silent prepare
  npm run --silent build
}

debian() {
  local apt=(env DEBIAN_FRONTEND=noninteractive apt-get -y -qq -o DPkg::Lock::Timeout=600)
  command -v apt-get >/dev/null || fail "install what Debian calls $1"
  if [ "$(id -u)" -ne 0 ]; then
    command -v sudo >/dev/null || fail "there is no $1, and installing it takes root or sudo"
    apt=(sudo -n "${apt[@]}")
  fi
  one_at_a_time debian
  "${apt[@]}" update || true
  "${apt[@]}" install --no-install-recommends "$1" || fail "installing $1 failed"
}

case ${1:-} in
  debian) [ $# -eq 2 ] || fail "usage: $0 debian PACKAGE"; debian "$2" >&2 ;;
  grpcurl) grpcurl ;;
  venv) [ $# -ge 3 ] || fail "usage: $0 venv NAME PATH..."; venv "${@:2}" ;;
  node) [ $# -eq 2 ] || fail "usage: $0 node FOLDER"; node "$2" >&2 ;;
  *) fail "usage: $0 grpcurl | venv NAME PATH... | node FOLDER | debian PACKAGE" ;;
esac
