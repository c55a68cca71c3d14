#!/usr/bin/env bash
# Tests the Rust SDK as users install it, outside the workspace: the package, the template, the guide, the generated code
# and the git URL. The SDK and the example are workspace members, so the workspace's suites lint and test them.
set -uo pipefail
root=$(cd "$(dirname "$0")/../.." && pwd)
# shellcheck source=tests/scripts/report.sh
. "$root/tests/scripts/report.sh"
cd "$root" || exit
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
export CALLBOARD=${CALLBOARD:-$target/debug/callboard}
export CARGO_TARGET_DIR=$target/tools/rust-sdk CARGO_PROFILE_DEV_DEBUG=false CARGO_INCREMENTAL=0
version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
PACKAGES=$(mktemp -d)
trap 'rm -rf "$PACKAGES"' EXIT
export PACKAGES
# All steps use one project and the workspace's lock file, so that the dependencies are compiled once.
mkdir -p "$PACKAGES"/shop/{src,proto} && cp Cargo.lock "$PACKAGES/shop" && cd "$PACKAGES/shop" || exit

callboard() { "$CALLBOARD" "$@"; }
export -f callboard

# blocks INFO: prints the guide's code blocks that have this info string.
blocks() { awk -v fence='```'"$1" '/^```/ { on = $0 == fence; next } on' "$root/sdks/rust/README.md"; }

# Prints the guide's manifest. The template's own dependencies are a subset of it.
guide_manifest() { printf '[package]\nname = "shop"\nedition = "2024"\n' && blocks toml; }

template() {
  local file
  for file in Cargo.toml src/main.rs src/counter.rs; do
    sed "s/{{name}}/shop/g; s/{{version}}/$version/g" "$root/cli/templates/rust/$file.tmpl" >"$file" || return
  done
  "$root/sdks/rust/package.sh" "$PACKAGES" && tar -xzf "$PACKAGES/callboard-rust-$version.tar.gz" &&
    cargo fmt --check && cargo test --quiet
}

# These tests need the guide's code, or crates that the workspace does not build.
add_standalone_tests() {
  local folder=$root/sdks/rust/standalone
  cp "$folder"/{sink,telemetry}.rs src && cat "$folder/dependencies.toml" >>Cargo.toml && grep -v '^//!' "$folder/main.rs" >>src/main.rs
}

guide() {
  guide_manifest >Cargo.toml && blocks proto >proto/stock.proto && blocks 'rust build.rs' >build.rs &&
    { echo '#![deny(warnings)] #![allow(dead_code)]' && blocks rust; } >src/main.rs &&
    bash -ec "$(blocks sh)" && [ -f gen/stock.actor.rs ] && add_standalone_tests &&
    cargo test --quiet --features callboard-sdk/opentelemetry
}

matrix() {
  local protos=$root/sdk-gen/tests/matrix queries=$root/sdk-gen/tests/queries
  local workflows=$root/sdk-gen/tests/workflows
  rm -rf gen && guide_manifest >Cargo.toml && cp -R "$root/sdks/rust/matrix/." . &&
    callboard gen --lang rust -I "$protos" -I "$queries" -I "$workflows" --out gen "$protos" "$workflows" "$queries/lots.proto" &&
    { echo '[' && find "$PWD/gen" -name '*.descriptors.rs' -exec printf 'include!("%s"),\n' {} + && echo ']'; } >gen/all.rs &&
    cargo run --quiet
}

# A git dependency sees only committed files. Cargo would keep a clone of every URL, so the URL is the same in each run.
from_git() {
  rm -f build.rs && echo 'fn main() { callboard::Client::from_env().unwrap(); }' >src/main.rs &&
    guide_manifest | sed "s|path = \"callboard-sdk\"|git = \"file://$root\", rev = \"$(git -C "$root" rev-parse HEAD)\"|" >Cargo.toml &&
    CARGO_NET_GIT_FETCH_WITH_CLI=true cargo run --quiet
}

failed=0
check "the example's generated code is up to date" "$root/sdks/rust/gen.sh" --check || failed=1
check "the template passes its tests with the packaged SDK" template || failed=1
check "the guide's code compiles, passes its tests, reaches a sink and creates spans" guide || failed=1
check "the generated code of the proto matrix compiles and runs" matrix || failed=1
check "the SDK installs from a git URL" from_git || failed=1
exit "$failed"
