#!/usr/bin/env bash
# Runs all checks of the Go SDK except the conformance suite. Arguments select steps, such as `test.sh lint guide`.
# For the race detector, run `GOFLAGS=-race test.sh sdk`.
set -euo pipefail

STATICCHECK_VERSION=v0.8.2
sdk=$(cd "$(dirname "$0")" && pwd)
root=$(cd "$sdk/../.." && pwd)
target=$(realpath -m "${CARGO_TARGET_DIR:-$root/target}")
version=$(sed -n 's/^version = "\(.*\)"$/\1/p' "$root/Cargo.toml")
# shellcheck source=tests/scripts/report.sh
source "$root/tests/scripts/report.sh"

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
CALLBOARD=$(realpath "${CALLBOARD:-$target/debug/callboard}")
mkdir "$work/bin"
ln -s "$CALLBOARD" "$work/bin/callboard"
export CALLBOARD PACKAGES=$work/packages PATH=$work/bin:$PATH GOWORK=off
"$sdk/package.sh" "$PACKAGES"

formatted() { diff /dev/null <(gofmt -l . 2>&1); }

# Runs `go test` and reports each test.
go_tests() {
  local code=0 result name
  go test -count=1 -v ./... >"$work/log" 2>&1 || code=$?
  while read -r _ result name _; do
    check "go: $name" test "$result" = PASS: || code=1
  done < <(grep '^--- ' "$work/log")
  if [ $code -eq 0 ]; then grep '^--- PASS' "$work/log"; else cat "$work/log"; return 1; fi
}

# Appends each code block of the guide to the file that the comment above it names.
extract_guide() {
  awk '/^<!-- file: / { file = $3; getline; next } /^```/ { file = "" } file { print >>file }' "$sdk/README.md"
}

step_lint() {
  local tools=$target/tools/staticcheck-$STATICCHECK_VERSION module
  [ -x "$tools/staticcheck" ] || GOBIN=$tools go install "honnef.co/go/tools/cmd/staticcheck@$STATICCHECK_VERSION"
  for module in sdks/go examples/incrementor/go tests/languages/go; do
    cd "$root/$module"
    formatted
    go mod tidy -diff
    go vet ./...
    "$tools/staticcheck" ./...
  done
}

step_generated() { "$sdk/gen.sh" --check; }

step_sdk() { cd "$sdk" && go_tests; }

step_example() { cd "$root/examples/incrementor/go" && go_tests; }

# Follows the guide, with the code generator's test protos as the user's protos.
step_guide() {
  cp "$sdk"/testdata/guide_test.go .
  extract_guide
  bash -eu install.sh
  cp -r "$root/sdk-gen/tests/matrix" proto
  cp "$root"/sdk-gen/tests/{editions,workflows}/*.proto proto
  sed /go_package/d "$root/sdk-gen/tests/queries/lots.proto" >proto/lots.proto
  bash -eu generate.sh
  cp "$sdk"/testdata/{matrix,lots,expense,sink}_test.go .
  diff /dev/null <(find gen -name '*_actor.pb.go' -exec gofmt -d {} + 2>&1)
  go vet ./...
  go_tests
}

# Installs from a repository with the working tree's files. git maps the module's URL to it, and may use nothing else.
step_git() {
  mkdir -p repository/sdks/go project
  tar -xzf "$PACKAGES/callboard-go-$version.tar.gz" -C repository/sdks/go --strip-components=1
  export GIT_CONFIG_GLOBAL=$PWD/gitconfig REPOSITORY=git.invalid/callboard.git
  # With fixed dates, the same files give the same commit, so repeated runs do not fill the module cache.
  export GIT_AUTHOR_DATE=2020-01-01T00:00:00Z GIT_COMMITTER_DATE=2020-01-01T00:00:00Z
  git config --global protocol.allow never
  git config --global protocol.file.allow always
  git config --global "url.file://$PWD/repository.insteadOf" "https://${REPOSITORY%.git}"
  git config --global --add "url.file://$PWD/repository.insteadOf" "https://$REPOSITORY"
  git -C repository init -q -b main
  git -C repository add .
  git -C repository -c user.name=Test -c user.email=test@example.com commit -qm 'Add the SDK'
  cd project
  extract_guide
  rm guide_test.go
  go mod init example.com/shop
  COMMIT=$(git -C ../repository rev-parse HEAD) bash -eu git.sh
  go build
}

# Fills in the template, and runs the first commands of its README.
step_template() {
  local file
  for file in "$root"/cli/templates/go/*.tmpl; do
    sed "s/{{name}}/my-shop/g; s/{{version}}/$version/g" "$file" >"$(basename "$file" .tmpl)"
  done
  awk '/^```$/ { exit } inside { print } /^```sh/ { inside = 1 }' README.md >install.sh
  bash -eu install.sh
  test -x bin/host
  formatted
}

[ $# -gt 0 ] || set -- sdk example generated guide template git lint
failed=0
# A step must not run as a condition, because bash would then ignore `set -e` inside it.
set +e
for step; do
  (set -e; mkdir "$work/$step"; cd "$work/$step"; "step_$step")
  code=$?
  record "go: $step" $code
  if [ $code -eq 0 ]; then echo "ok $step (at $SECONDS s)"; else echo "FAILED $step"; failed=1; fi
done
exit $failed
