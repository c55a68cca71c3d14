#!/usr/bin/env bash
# test.sh [BOOT_VERSION...]: tests the starter's jar against a real node on each version of Spring Boot, then lints and packages it.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
root=$(cd "$here/../../.." && pwd)
# shellcheck source=tests/scripts/report.sh
source "$root/tests/scripts/report.sh"
export CALLBOARD=${CALLBOARD:-${CARGO_TARGET_DIR:-$root/target}/debug/callboard}
export MAVEN_OPTS="${MAVEN_OPTS:-} -XX:+UseSerialGC -XX:TieredStopAtLevel=1"
[ $# -gt 0 ] || set -- 3.5.16 4.2.1
maven=(mvn --batch-mode --no-transfer-progress -Dstyle.color=never -f "$here/../pom.xml" -P spring)

failed=0
for version in "$@"; do
  reports=$here/example/target/boot-$version/surefire-reports
  rm -rf "$reports"
  "${maven[@]}" -pl :callboard-spring-boot-example -am -Dmaven.test.skip=true -Dboot.version="$version" package || failed=1
  [ -z "${CALLBOARD_REPORTS:-}" ] || cp "$reports"/TEST-*.xml "$CALLBOARD_REPORTS" || failed=1
done
check checkstyle "${maven[@]}" -pl :callboard-spring-boot-starter checkstyle:check || failed=1
check package "$here/package.sh" "$here/target/repository" || failed=1
exit "$failed"
