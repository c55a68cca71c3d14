#!/bin/sh
# `package.sh OUT` writes the module to OUT/callboard-go-VERSION.tar.gz. It does not need Go.
set -eu
mkdir -p "${1:?usage: package.sh OUT}"
out=$(cd "$1" && pwd)
cd "$(dirname "$0")"
version=$(sed -n 's/^const Version = "\(.*\)"$/\1/p' callboard.go)
tar -czf "$out/callboard-go-$version.tar.gz" --transform 's,^\./,callboard-go/,' \
    --sort=name --owner=0 --group=0 --numeric-owner --mtime="@${SOURCE_DATE_EPOCH:-315532800}" \
    --exclude '*_test.go' --exclude callboard-gen.json \
    ./LICENSE ./README.md ./go.mod ./go.sum ./*.go ./callboardtest ./internal ./pb
