#!/usr/bin/env bash
# Tells the story of the second deploy (tests/src/deploys.rs) with hosts in three languages, which it builds first.
#
#   tests/scripts/deploys.sh [OPTION...]    options are those of callboard-deploys
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
cd "$root"
target=${CARGO_TARGET_DIR:-$root/target}
hosts=$root/tests/src/deploys/hosts
java=$root/sdks/java/sdk
classes=$target/deploys/java

cargo build --quiet --locked --bins

venv=$(tests/scripts/tools.sh venv python sdks/python)

tests/scripts/tools.sh node "$hosts/typescript"

# Maven takes its time even if nothing has changed.
built=$java/target/dependency
if [ ! -d "$built" ] || [ -n "$(find "$java/pom.xml" "$java/src/main" "$java/gen" proto -newer "$built" -print -quit)" ]; then
  mvn --quiet --batch-mode -f sdks/java/pom.xml -pl sdk -am -Dmaven.test.skip=true \
    package dependency:copy-dependencies >&2
  touch "$built"
fi
# Other suites build the SDK too: the host runs on copies, made under Maven's lock.
jars=$target/deploys/jars
rm -rf "$jars"
mkdir -p "$classes" "$jars" ~/.m2
flock ~/.m2/.callboard-tests.lock find "$java/target" "$built" -maxdepth 1 -name '*.jar' -exec cp -t "$jars" {} +
javac -d "$classes" -cp "$jars/*" "$hosts/java/Accounts.java"

exec "$target/debug/callboard-deploys" "$@" \
  --host "python:$hosts/python:$venv/bin/python main.py" \
  --host "typescript:$hosts/typescript:$(command -v node) build/main.js" \
  --host "java:$hosts/java:java -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -cp $classes:$jars/* Accounts"
