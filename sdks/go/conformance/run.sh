#!/bin/sh
# Builds and runs the program of the conformance suite.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
[ -n "${CALLBOARD_CONFORMANCE_BUILT:-}" ] || go build -C "$here" -o bin/conformance . >&2
exec "$here/bin/conformance"
