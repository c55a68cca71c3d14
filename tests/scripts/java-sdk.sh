#!/usr/bin/env bash
# Builds the Java SDK if it has changed, and copies its jar and those of its dependencies into a folder.
#
#   tests/scripts/java-sdk.sh FOLDER
set -euo pipefail

jars=$(realpath -m "$1")
cd "$(dirname "$0")/../.."
java=sdks/java/sdk

# Skip Maven if nothing has changed, because it is slow even then.
built=$java/target/dependency
if [ ! -d "$built" ] || [ -n "$(find "$java/pom.xml" "$java/src/main" "$java/gen" proto -newer "$built" -print -quit)" ]; then
  rm -rf "$built"
  mvn --quiet --batch-mode -f sdks/java/pom.xml -pl sdk -am -Dmaven.test.skip=true \
    package dependency:copy-dependencies >&2
  touch "$built"
fi
# Other suites rebuild the SDK concurrently, so copy the jars while holding the Maven lock.
rm -rf "$jars"
mkdir -p "$jars" ~/.m2
flock ~/.m2/.callboard-tests.lock find "$java/target" "$built" -maxdepth 1 -name '*.jar' \
  ! -name '*-sources.jar' ! -name '*-javadoc.jar' -exec cp -t "$jars" {} +
