#!/usr/bin/env bash
# package.sh OUT: adds the starter to the Maven repository in OUT. `packaging/build.sh` adds the SDK and the parent POM.
set -euo pipefail
out=${1:?usage: package.sh OUT}
here=$(cd "$(dirname "$0")" && pwd)
name=callboard-spring-boot-starter
mvn --batch-mode --quiet -Dstyle.color=never -f "$here/../pom.xml" -P spring,packages -pl ":$name" -am -Dmaven.test.skip=true package
version=$(sed -n 's/^version=//p' "$here/target/maven-archiver/pom.properties")
folder=$out/io/callboard/$name/$version
install -D -m 644 "$here/pom.xml" "$folder/$name-$version.pom"
cp "$here/target/$name-$version"{,-sources,-javadoc}.jar "$folder/"
for file in "$folder"/*.{pom,jar}; do sha1sum <"$file" | cut -d' ' -f1 >"$file.sha1"; done
