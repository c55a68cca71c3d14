#!/usr/bin/env bash
# package.sh OUT: builds OUT/callboard-rust-VERSION.tar.gz, which unpacks to the path dependency `callboard-sdk`.
#
# `cargo package` cannot do this: its crates would look for callboard-proto in a registry.
set -euo pipefail
out=${1:?usage: package.sh OUT}
root=$(cd "$(dirname "$0")/../.." && pwd)
stage=$(mktemp -d)
trap 'rm -rf "$stage"' EXIT

# Prints a manifest with the values that it inherits from the workspace, and without its lints and test dependencies.
standalone() {
  awk '
    /^\[/ { section = $0 }
    FNR == NR { if (section ~ /^\[workspace\.(package|dependencies)\]/) inherited[$1] = $0; next }
    section == "[lints]" || section == "[dev-dependencies]" { next }
    sub(/\.workspace = true$/, "") { $0 = inherited[$0] }
    /workspace = true/ { print "cannot resolve: " $0 > "/dev/stderr"; exit 1 }
    { print }
  ' "$root/Cargo.toml" "$1"
}

sdk=$stage/callboard-sdk
mkdir -p "$out" "$sdk/proto"
cp -R "$root/LICENSE" "$root"/sdks/rust/{README.md,src} "$sdk"
cp -R "$root"/proto/{build.rs,callboard,src} "$sdk/proto"
# The unit tests need the test dependencies.
standalone "$root/sdks/rust/Cargo.toml" | awk '{ print } /^\[lib\]/ { print "test = false" }' >"$sdk/Cargo.toml"
standalone "$root/proto/Cargo.toml" >"$sdk/proto/Cargo.toml"
version=$(sed -n 's/^version = "\(.*\)"/\1/p' "$sdk/Cargo.toml")
tar -czf "$out/callboard-rust-$version.tar.gz" -C "$stage" callboard-sdk
