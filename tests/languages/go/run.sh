#!/bin/sh
# `run.sh build` builds the Go relay host, and `run.sh` runs it.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
[ "${1:-}" != build ] || exec go build -C "$here" -o relay .
exec "$here/relay"
