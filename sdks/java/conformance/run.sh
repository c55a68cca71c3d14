#!/bin/sh
# Builds the conformance program if its sources have changed, then runs it with exec so that signals reach it. Changes
# are detected by checksum, because a checkout updates the modification time of every file.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
java_root=$(dirname "$here")
jar="$here/target/conformance.jar"
stamp="$here/target/built-from"
classes="$here/target/conformance.jsa"
# Each process runs one scenario, so JIT-compiling code that runs only a few times costs more CPU time than it saves.
options="-XX:+UseSerialGC -XX:TieredStopAtLevel=1 -XX:CompileThresholdScaling=20 -XX:-UsePerfData -Xlog:cds=off"
sources() {
  cd "$java_root"
  find conformance/src conformance/pom.xml pom.xml sdk/pom.xml sdk/src/main sdk/gen ../../proto/callboard -type f |
    LC_ALL=C sort | xargs cksum
}
build() {
  now=$(sources)
  if [ ! -f "$jar" ] || [ ! -f "$stamp" ] || [ "$now" != "$(cat "$stamp")" ]; then
    mvn -B -q -f "$java_root/pom.xml" -pl :callboard-conformance -am -Dmaven.test.skip=true package >&2
    # The suite starts the program more than a hundred times, and a class data sharing archive halves the startup time.
    # Making a call loads most of the classes, so in this mode the program makes one call to a port that it opens
    # itself.
    rm -f "$classes"
    CALLBOARD_CONFORMANCE=archive java $options -XX:ArchiveClassesAtExit="$classes" -jar "$jar" >/dev/null 2>&1 || true
    printf '%s\n' "$now" >"$stamp"
  fi
}
[ -n "${CALLBOARD_CONFORMANCE_BUILT:-}" ] || build
# With -Xshare:auto, the JVM ignores an unusable archive instead of failing.
exec java $options -Xshare:auto -XX:SharedArchiveFile="$classes" -jar "$jar" "$@"
