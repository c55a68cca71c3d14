#!/usr/bin/env bash
# Runs all checks of the C# SDK except the conformance suite. Arguments select steps, such as `test.sh sdk guide`.
set -euo pipefail

# shellcheck source=sdks/dotnet/env.sh
source "$(dirname "$0")/env.sh"
root=$(cd "$dotnet_sdk/../.." && pwd)
version=$(sed -n 's/^version = "\(.*\)"$/\1/p' "$root/Cargo.toml")
# shellcheck source=tests/scripts/report.sh
source "$root/tests/scripts/report.sh"

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
CALLBOARD=$(realpath "${CALLBOARD:-${CARGO_TARGET_DIR:-$root/target}/debug/callboard}")
export CALLBOARD PACKAGES=$work/packages
unset CALLBOARD_SERVER CALLBOARD_TOKEN CALLBOARD_CA CALLBOARD_CERT CALLBOARD_CERT_KEY CALLBOARD_CONTEXT

# Prints the code block of the guide that the comment above it names.
guide() {
  awk -v name="$1" '/^<!-- file: / { inside = $3 == name; getline; next } /^```/ { inside = 0 } inside' "$dotnet_sdk/README.md" | grep ''
}

# Builds the package. The cache is empty, because NuGet would otherwise reuse an older package of the same version.
use_package() {
  [ -d "$PACKAGES" ] || "$dotnet_sdk/package.sh" "$PACKAGES"
  export NUGET_PACKAGES=$PWD.cache
}

# The build runs the analyzers, with warnings as errors.
step_sdk() {
  local code=0 result name
  dotnet_release build "$dotnet_sdk/Callboard.slnx"
  dotnet "$dotnet_sdk/tests/bin/Release/net10.0/Tests.dll" | tee log || code=$?
  "$(dotnet_web)" "$dotnet_sdk/hosting-tests/bin/Release/net10.0/HostingTests.dll" | tee -a log || code=$?
  while read -r result name; do
    check "dotnet: $name" test "$result" = ok || code=1
  done < <(grep -E '^(ok|FAILED) ' log)
  return $code
}

step_format() { dotnet format "$dotnet_sdk/Callboard.slnx" --verify-no-changes; }

# Builds the guide's test and its host as one program, because each build takes several seconds.
step_guide() {
  use_package
  for file in nuget.config install.sh Stock.cs Cart.cs Order.cs Inventory.cs Onboard.cs Poet.cs; do guide $file >$file; done
  bash -eu install.sh
  { guide Test.txt; guide Program.cs; } >Program.cs
  dotnet build --verbosity quiet -warnaserror -p:RunAnalyzers=false
  # The host must answer a call, and exit with code 0 on SIGTERM.
  # shellcheck disable=SC2016
  "$CALLBOARD" dev --ephemeral --port 0 --admin-port 0 -q --proxy http://127.0.0.1:0 -- bash -ec '
    dotnet bin/Debug/net10.0/Shop.dll &
    until "$CALLBOARD" invoke Stock/tea reserve -d 2 >reply 2>/dev/null || ((SECONDS > 120)); do kill -0 $!; sleep 0.2; done
    kill -TERM $! && wait $! && touch stopped'
  grep -x 8 reply
  test -f stopped
}

# Installs from a git repository.
step_git() {
  mkdir repository app
  git -C "$root" ls-files -z --cached --others --exclude-standard sdks/dotnet | tar -cC "$root" --null -T - | tar -xC repository
  git -C repository init -q
  git -C repository add .
  git -C repository -c user.name=Test -c user.email=test@example.com commit -qm 'Add the SDK'
  export REPOSITORY=file://$PWD/repository
  cd app
  cp "$dotnet_sdk"/{nuget.config,Directory.Build.props} .
  echo '<Project Sdk="Microsoft.NET.Sdk" />' >App.csproj
  for file in git.sh Stock.cs; do guide $file >$file; done
  bash -eu git.sh
  dotnet build --verbosity quiet -p:RunAnalyzers=false
}

# Runs the guide's ASP.NET Core program on a test node. A request must reach an actor, and SIGTERM must end the program with code 0.
step_web() {
  local runtime url=
  use_package
  for file in nuget.config Stock.cs Cart.cs; do guide $file >$file; done
  guide Web.txt >Program.cs
  mkdir vendor && cp "$PACKAGES"/Callboard.*.nupkg vendor
  dotnet new web --name Web --output template --no-restore --no-update-check
  mv template/Web.csproj . && rm -r template
  dotnet add package Callboard.Hosting
  dotnet build --verbosity quiet -warnaserror -p:RunAnalyzers=false
  runtime=$(dotnet_web)
  : >log
  "$runtime" bin/Debug/net10.0/Web.dll --environment Test --urls http://127.0.0.1:0 >>log &
  trap 'kill $! 2>/dev/null || true' EXIT
  for _ in {1..600}; do
    url=$(sed -n 's/.*Now listening on: //p' log)
    [ -z "$url" ] || break
    kill -0 $! && sleep 0.2
  done
  curl -fsS --noproxy '*' "$url/stock/tea" | grep -x '{"available":10}'
  kill -TERM $! && wait $!
}

# Fills in the template, and runs the first commands of its README.
step_template() {
  local templates=$root/cli/templates/dotnet fill="s/{{name}}/my-shop/g; s/{{pascal}}/MyShop/g; s/{{version}}/$version/g"
  use_package
  mkdir src tests
  while read -r file; do
    sed "$fill" "$templates/$file" >"$(sed "$fill" <<<"${file%.tmpl}")"
  done < <(cd "$templates" && find . -name '*.tmpl')
  awk '/^```$/ { exit } inside { print } /^```sh/ { inside = 1 }' README.md >install.sh
  bash -eu install.sh
  test -f src/bin/Debug/net10.0/MyShop.dll
  dotnet add src package Callboard.Hosting
}

[ $# -gt 0 ] || set -- sdk guide web template git format
failed=0
# A step must not run as a condition, because bash would then ignore `set -e` inside it.
set +e
for step; do
  (set -e; mkdir "$work/$step"; cd "$work/$step"; "step_$step")
  code=$?
  record "dotnet: $step" $code
  if [ $code -eq 0 ]; then echo "ok $step (at $SECONDS s)"; else echo "FAILED $step"; failed=1; fi
done
exit $failed
