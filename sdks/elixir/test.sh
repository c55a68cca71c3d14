#!/usr/bin/env bash
# Runs all checks of the Elixir SDK except the conformance suite. Arguments select steps, such as `test.sh lint guide`.
set -euo pipefail

sdk=$(cd "$(dirname "$0")" && pwd)
root=$(cd "$sdk/../.." && pwd)
target=$(realpath -m "${CARGO_TARGET_DIR:-$root/target}")
version=$(sed -n 's/^version = "\(.*\)"$/\1/p' "$root/Cargo.toml")
# shellcheck source=tests/scripts/report.sh
source "$root/tests/scripts/report.sh"
# shellcheck source=sdks/elixir/toolchain.sh
source "$sdk/toolchain.sh"

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
CALLBOARD=$(realpath "${CALLBOARD:-$target/debug/callboard}")
mkdir "$work/bin"
ln -s "$CALLBOARD" "$work/bin/callboard"
# One Mix environment for all commands, so that each project is compiled once.
export CALLBOARD PACKAGES=$work/packages PATH=$work/bin:$PATH MIX_ENV=test CALLBOARD_ENDPOINT_ADDRESS=127.0.0.1:0
"$sdk/package.sh" "$PACKAGES"

mix_tests() { mix 'do' compile --warnings-as-errors + test --warnings-as-errors; }

# serves COMMAND ARGUMENT...: runs a documented `callboard dev` command on free ports, and invokes an action through it.
serves() (
  read -ra command <<<"${1/callboard dev/callboard dev --ephemeral --port 0 --admin-port 0 --output json -q}"
  : >"$work/node.json"
  "${command[@]}" >>"$work/node.json" &
  node=$!
  trap 'kill "$node"; wait "$node" || true' EXIT
  deadline=$((SECONDS + 120))
  while [ $SECONDS -lt $deadline ] && kill -0 "$node"; do
    address=$(sed -n 's/^ *"address": "\(.*\)",$/\1/p' "$work/node.json")
    if [ -n "$address" ] && CALLBOARD_SERVER=$address callboard invoke "${@:2}" 2>"$work/invoke.log"; then exit 0; fi
    sleep 0.5
  done
  cat "$work/invoke.log"
  exit 1
)

step_sdk() { cd "$sdk" && JUNIT_FILE=$(report_file) mix_tests; }

step_lint() {
  cd "$sdk"
  mix format --check-formatted
  mix format --check-formatted "$root"/{examples/incrementor,tests/languages}/elixir/{mix.exs,'{lib,test}/**/*.{ex,exs}'}
  MIX_ENV=conformance mix compile --warnings-as-errors
}

step_dialyzer() { cd "$sdk" && MIX_ENV=conformance mix run dialyzer.exs "$target/tools"; }

step_example() { cd "$root/examples/incrementor/elixir" && mix_tests; }

# Follows the guide, and installs the SDK from a git repository with the working tree's files.
step_guide() {
  mkdir -p repository/sdks/elixir
  tar -xzf "$PACKAGES/callboard-elixir-$version.tar.gz" -C repository/sdks/elixir --strip-components=1
  git -C repository init -q -b main
  git -C repository add .
  git -C repository -c user.name=Test -c user.email=test@example.com commit -qm 'Add the SDK'
  mix new shop --sup >/dev/null
  cd shop
  awk '/^<!-- file: / { file = $3; getline; next } /^```/ { file = "" } file { print >file }' "$sdk/README.md"
  sed -i "s|# {:dep_from_git.*|$(grep git: deps.txt)|; s|REPOSITORY|file://$work/guide/repository|" mix.exs
  mix deps.get
  mix_tests
  mix run handler.exs
  serves "$(cat run.sh)" Stock/tea count
}

# Fills in the template, and runs the commands of its README.
step_template() {
  local file name
  while read -r file; do
    name=${file//'{{snake}}'/my_shop}
    mkdir -p "$(dirname "$name")"
    sed "s/{{name}}/my-shop/g; s/{{snake}}/my_shop/g; s/{{pascal}}/MyShop/g; s/{{version}}/$version/g" \
      "$root/cli/templates/elixir/$file" >"${name%.tmpl}"
  done < <(find "$root/cli/templates/elixir" -name '*.tmpl' -printf '%P\n')
  awk '/^```$/ { exit } inside { print } /^```sh/ { inside = 1 }' README.md >install.sh
  bash -eu install.sh
  mix 'do' format --check-formatted + compile --warnings-as-errors
  serves "$(grep '^callboard dev' README.md)" Counter/u1 add -d '{"amount": 2}'
}

[ $# -gt 0 ] || set -- sdk example guide template lint dialyzer
failed=0
# A step must not run as a condition, because bash would then ignore `set -e` inside it.
set +e
for step; do
  (set -e; mkdir "$work/$step"; cd "$work/$step"; "step_$step")
  code=$?
  record "elixir: $step" $code
  if [ $code -eq 0 ]; then echo "ok $step (at $SECONDS s)"; else echo "FAILED $step"; failed=1; fi
done
exit $failed
