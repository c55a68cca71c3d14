#!/bin/sh
# `package.sh OUT` writes the Mix project to OUT/callboard-elixir-VERSION.tar.gz. It does not need Elixir.
set -eu
mkdir -p "${1:?usage: package.sh OUT}"
out=$(cd "$1" && pwd)
cd "$(dirname "$0")"
version=$(sed -n 's/^ *version: "\(.*\)",$/\1/p' mix.exs)
tar -czf "$out/callboard-elixir-$version.tar.gz" --transform 's,^\./,callboard-elixir/,' \
    --sort=name --owner=0 --group=0 --numeric-owner --mtime="@${SOURCE_DATE_EPOCH:-315532800}" \
    ./LICENSE ./README.md ./mix.exs ./lib
