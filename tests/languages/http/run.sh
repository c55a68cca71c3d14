#!/bin/sh
# Runs the HTTP host without an SDK. `run.sh build` has nothing to do.
[ "${1:-}" = build ] || exec python3 -B "$(dirname "$0")/script.py"
