#!/bin/sh
# Builds the conformance program if its sources differ from those it was built from, then becomes it, so that signals
# reach it. Content decides, not time: a checkout makes every file new.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
java_root=$(dirname "$here")
jar="$here/target/conformance.jar"
stamp="$here/target/built-from"
classes="$here/target/conformance.jsa"
# Each process runs one scenario. Compiling code that is only warm costs more CPU time than it saves.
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
    # The suite starts the program more than a hundred times: with its classes in an archive that takes half as long. What
    # a call loads is most of them: the program makes one to a port of its own.
    rm -f "$classes"
    CALLBOARD_CONFORMANCE=archive java $options -XX:ArchiveClassesAtExit="$classes" -jar "$jar" >/dev/null 2>&1 || true
    printf '%s\n' "$now" >"$stamp"
  fi
}
[ -n "${CALLBOARD_CONFORMANCE_BUILT:-}" ] || build
# An archive that cannot be used is no reason to fail.
exec java $options -Xshare:auto -XX:SharedArchiveFile="$classes" -jar "$jar" "$@"
