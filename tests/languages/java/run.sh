#!/usr/bin/env bash
# Runs the Java host of tests/proxy/languages_tests.py. With the argument `build`, only builds it.
set -euo pipefail
cd "$(dirname "$0")/../../.."

classes=${CARGO_TARGET_DIR:-$PWD/target}/languages/java
[ "${1:-}" = build ] || exec java --enable-native-access=ALL-UNNAMED -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -cp "$classes:$classes/jars/*" Relay
tests/scripts/java-sdk.sh "$classes/jars"
javac -Xlint:all,-classfile,-processing -Werror -d "$classes" -cp "$classes/jars/*" tests/languages/java/*.java
