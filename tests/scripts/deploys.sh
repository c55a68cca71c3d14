#!/usr/bin/env bash
# Builds hosts in three languages, and runs the deployment test (tests/src/deploys.rs) with them.
#
#   tests/scripts/deploys.sh [OPTION...]    options are passed to callboard-deploys
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
cd "$root"
target=${CARGO_TARGET_DIR:-$root/target}
hosts=$root/tests/src/deploys/hosts
classes=$target/deploys/java

cargo build --quiet --locked --bins

venv=$(tests/scripts/tools.sh venv python sdks/python)

tests/scripts/tools.sh node "$hosts/typescript"

jars=$target/deploys/jars
tests/scripts/java-sdk.sh "$jars"
javac -d "$classes" -cp "$jars/*" "$hosts/java/Accounts.java"

exec "$target/debug/callboard-deploys" "$@" \
  --host "python:$hosts/python:$venv/bin/python main.py" \
  --host "typescript:$hosts/typescript:$(command -v node) build/main.js" \
  --host "java:$hosts/java:java -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -cp $classes:$jars/* Accounts"
