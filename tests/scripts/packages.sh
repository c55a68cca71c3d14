#!/usr/bin/env bash
# Packages the debug binary, installs each package in a clean directory outside the repository, and smoke-tests it with
# a node, a host and a call. Projects are created with `callboard new`, and set up with the commands that it prints.
#
#   tests/scripts/packages.sh [CHECK...]
#
# To test the output of `make packages` instead, set CALLBOARD_PACKAGES to its directory. Callboard is installed only
# from files, because the project does not own its names in the registries. docker.sh tests the image.
set -uo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
cd "$root" || exit
# shellcheck source=tests/scripts/report.sh
source tests/scripts/report.sh
target=$(realpath -m "${CARGO_TARGET_DIR:-$root/target}")
version=$(sed -nE 's/^version = "(.*)"/\1/p' Cargo.toml)
WAIT_SECONDS_MAX=300

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
PACKAGES=$(realpath -m "${CALLBOARD_PACKAGES:-$scratch/packages}")
# Avoid the default ports, because other suites run nodes concurrently.
export CALLBOARD__LISTEN__GATEWAY=127.0.0.1:0 CALLBOARD__LISTEN__ADMIN=127.0.0.1:0
export CALLBOARD_CONNECT_LISTEN=127.0.0.1:0 CALLBOARD_CONNECT_ADMIN_LISTEN=127.0.0.1:0
export npm_config_audit=false npm_config_fund=false PIP_DISABLE_PIP_VERSION_CHECK=1
export MAVEN_OPTS="-XX:+UseSerialGC -XX:TieredStopAtLevel=1"

fail() {
  echo "$*" >&2
  exit 1
}

# Not grep -q, which may close the pipe before its writer is done.
has() { grep -F -- "$1" >/dev/null || fail "missing: $1"; }

# Checks that a notices file credits a crate's licence, a crate's authors, bundled C code, the console's libraries, and a
# broker's client.
has_notices() {
  local text
  for text in 'Third-party notices' ': MPL-2.0' 'Tokio Contributors' 'Microsoft Corporation, Daan Leijen' 'Svelte Contributors' aws-sdk-sqs-; do
    has "$text" <"$1"
  done
}

# === smoke test ===

# Each program has its own process group, so that a failed check can kill the program's children too.
started=()
start() {
  set -m
  bash -c "exec $1" >>programs.log 2>&1 </dev/null &
  started+=($!)
  set +m
}

end_check() {
  local pid
  for pid in "${started[@]}"; do kill -9 -- "-$pid" 2>/dev/null || true; done
  [ ! -f programs.log ] || tail -n 30 programs.log
}

wait_until() {
  local deadline=$((SECONDS + WAIT_SECONDS_MAX)) pid
  until "$@"; do
    for pid in "${started[@]}"; do kill -0 "$pid" || fail "a program exited while waiting for $1"; done
    [ $SECONDS -lt $deadline ] || fail "timed out after $WAIT_SECONDS_MAX s waiting for $1"
    sleep 0.5
  done
}

# Requires a delimiter after the port, because the log line may be only partly written.
node_listens() { CALLBOARD_SERVER=$(sed -nE 's/.*(OpenAPI +http:..|serves at )(127\.0\.0\.1:[0-9]+)[,/].*/\2/p' programs.log | grep .); }

host_is_there() { callboard types list -o jsonl -q | grep -E '"name":"Counter".*"hosts":1' >/dev/null; }

connector_is_there() { callboard types list --system callboard.connect -o jsonl -q 2>/dev/null | grep -E '"name":"Registry".*"hosts":1' >/dev/null; }

# Starts a node and, optionally, a separate host. Calls the counter twice, then stops everything gracefully. If CONNECT is
# set, that command must also run a connector.
main_job() {
  local node=$1 host=${2:-} call=${3:-"callboard invoke Counter/u1 add -d '{\"amount\": 2}'"} index
  : >programs.log
  start "$node"
  wait_until node_listens
  export CALLBOARD_SERVER
  [ -z "$host" ] || start "$host"
  wait_until host_is_there
  eval "$call --timeout ${WAIT_SECONDS_MAX}s" | has '"total": 2'
  eval "$call --timeout ${WAIT_SECONDS_MAX}s" | has '"total": 4'
  if [ -n "${CONNECT:-}" ]; then
    CALLBOARD_SECRET_HOOK=0123456789abcdef0123456789abcdef start "$CONNECT"
    wait_until connector_is_there
    callboard connectors apply "$root/packaging/checks/connectors.yaml" --timeout ${WAIT_SECONDS_MAX}s
    callboard connectors list | has running
  fi
  for ((index = ${#started[@]} - 1; index >= 0; index--)); do
    kill -TERM "${started[index]}"
    wait "${started[index]}" || fail "a program exited with code $?"
    unset 'started[index]'
  done
}

# Creates a project with the given `callboard`, enters it, and runs the printed setup commands that precede
# `callboard dev`.
new_project() {
  local language=$1 printed line
  shift
  printed=$("$@" new "$language" my-shop 2>&1) || fail "$printed"
  printed=$(sed -n '/^  cd /,$s/^  //p' <<<"$printed")
  dev_command=$(grep '^callboard dev' <<<"$printed")
  call_command=$(grep '^callboard invoke' <<<"$printed")
  while read -r line; do
    echo "+ $line"
    # Do not modify the user's own Maven repository.
    eval "${line//\~\/.m2/$scratch/m2}" </dev/null
    [[ $line == "cd "* ]] || has "$line" <README.md
  done < <(sed '/^callboard dev/,$d' <<<"$printed")
  has "$dev_command" <README.md
  has "image: callboard:$version" <compose.yaml
  has callboard-data <.gitignore
}

# Puts a package's binary first on the PATH.
use_program() {
  [ -x "$1/callboard" ] || fail "there is no program in $1"
  PATH=$1:$PATH
}

# === the checks; each runs in a folder of its own ===

check_build() {
  (cd "$root" && cargo build --quiet --locked --bin callboard --bin callboard-connect)
  strip -o callboard "$target/debug/callboard"
  strip -o callboard-connect "$target/debug/callboard-connect"
  make --no-print-directory -C "$root" packages BINARY="$PWD/callboard" OUT="$PACKAGES" FAST=1 PARTS="npm pypi maven go rust elixir deb"
  rm callboard callboard-connect
}

check_npm() {
  echo '{}' >package.json
  npm install --offline "$PACKAGES/callboard-$version-linux-"*.tgz
  has_notices node_modules/callboard/THIRD-PARTY-NOTICES
  npm_config_offline=true npm_config_yes=false npx callboard dev --ephemeral -- callboard health --timeout ${WAIT_SECONDS_MAX}s
  use_program "$PWD/node_modules/.bin"
  local connect=$PWD/node_modules/.bin/callboard-connect
  new_project typescript callboard
  CONNECT=$connect main_job "$dev_command" "" "$call_command"
}

# Tests the installed SDK as an ES module and as CommonJS. The arguments are passed to tsc.
both_forms() {
  cp "$root/packaging/checks/user.ts" user.mts
  cp "$root/packaging/checks/user.ts" user.cts
  cp "$root/packaging/checks/installed.cjs" .
  node_modules/.bin/tsc --strict --module node16 --target es2022 --lib es2023 --types node "$@" user.mts user.cts
  node installed.cjs "$root"
  node user.mjs | has counted
  node user.cjs | has counted
  # Simulates a loader that cannot require ES modules.
  node --no-experimental-require-module user.cjs | has counted
  use_program "$target/debug"
  main_job "callboard dev -- node --no-experimental-require-module user.cjs serve"
}
COMPILER=(typescript@~5.9.3 @types/node@^20.19.0)

check_npm_forms() {
  echo '{}' >package.json
  npm install --prefer-offline "$PACKAGES/callboard-sdk-$version.tgz" "${COMPILER[@]}"
  both_forms
}

check_npm_ai_sdk() {
  echo '{"type": "module"}' >package.json
  npm install --prefer-offline "$PACKAGES/callboard-"{sdk,ai-sdk}"-$version.tgz" ai@7 "${COMPILER[@]}"
  cp "$root/packaging/checks/ai-sdk.ts" .
  node_modules/.bin/tsc --strict --skipLibCheck --module nodenext --target es2022 --types node ai-sdk.ts
  use_program "$target/debug"
  node --experimental-websocket ai-sdk.js
}

check_pypi() {
  local tools sdk=$PACKAGES/callboard-$version-py3-none-any.whl node uvx
  node=$(echo "$PACKAGES/callboard_node-$version-"*.whl)
  tools=$("$root/tests/scripts/tools.sh" venv uv "$root/packaging/checks/requirements.txt")
  export UV_CACHE_DIR=$PWD/uv UV_TOOL_DIR=$PWD/uv-tools UV_PYTHON=$tools/bin/python UV_PYTHON_DOWNLOADS=never
  uvx=("$tools/bin/uvx" --quiet --offline --from "$node" callboard)
  "${uvx[@]}" dev --ephemeral -- callboard health --timeout ${WAIT_SECONDS_MAX}s
  new_project python "${uvx[@]}"

  # The `node` extra must pull in the binary's package, at this version.
  .venv/bin/pip install --no-index --find-links "$PACKAGES" "$sdk[node]"
  use_program "$PWD/.venv/bin"
  CONNECT=.venv/bin/callboard-connect main_job "$dev_command" "" "$call_command"
  cmp "$root/LICENSE" .venv/lib/python*/site-packages/"callboard-$version.dist-info/licenses/LICENSE"
  has_notices .venv/lib/python*/site-packages/"callboard_node-$version.dist-info/licenses/LICENSE"
  ls .venv/lib/python*/site-packages/callboard/py.typed
  tar -tzf "$PACKAGES/callboard-$version.tar.gz" | has "callboard-$version/LICENSE"
}

# Creates a local Maven repository that links to the user's artifacts, except Callboard's. This avoids downloads, and
# keeps test builds out of the user's repository.
own_maven_repository() {
  local entry own=$scratch/m2/repository
  mkdir -p "$own/io"
  for entry in ~/.m2/repository/*; do [ "${entry##*/}" = io ] || ln -s "$entry" "$own/"; done
  for entry in ~/.m2/repository/io/*; do [ "${entry##*/}" = callboard ] || ln -s "$entry" "$own/io/"; done
  MAVEN_OPTS+=" -Dmaven.repo.local=$own"
}

check_maven() {
  local sdk=$PACKAGES/maven/io/callboard/callboard-sdk/$version/callboard-sdk-$version
  python3 -m zipfile --list "$sdk.jar" | has META-INF/LICENSE
  python3 -m zipfile --list "$sdk-sources.jar" | has io/callboard/sdk/Host.java
  python3 -m zipfile --list "$sdk-javadoc.jar" | has io/callboard/sdk/testkit/TestKit.html
  own_maven_repository
  use_program "$target/debug"
  new_project java callboard
  has 'Tests run: 2, Failures: 0, Errors: 0' <target/surefire-reports/app.CounterTest.txt
  JAVA_TOOL_OPTIONS="-XX:+UseSerialGC -XX:TieredStopAtLevel=1" main_job "$dev_command" "" "$call_command"
}

check_deb() {
  "$root/tests/scripts/tools.sh" debian systemd man-db fakeroot
  local system=$PWD/system unit=$PWD/system/usr/lib/systemd/system/callboard.service dpkg command
  mkdir -p "$system"/{etc,var/lib/dpkg/{info,updates}}
  touch "$system"/etc/{passwd,group}
  # Copy this machine's package status, so that dpkg checks the package's dependencies.
  dpkg-query --status libc6 libgcc-s1 passwd >"$system/var/lib/dpkg/status"
  dpkg=(env PATH="$PATH:/usr/sbin:/sbin" dpkg --root "$system" --log "$PWD/dpkg.log" --force-script-chrootless --path-include '*')
  [ "$(id -u)" -eq 0 ] || dpkg=(fakeroot "${dpkg[@]}")
  "${dpkg[@]}" --install "$PACKAGES/callboard_${version}_"*.deb
  has "$(sed -n 's/^User=//p' "$unit"):" <"$system/etc/passwd"
  [ "$(stat -c %a "$system/etc/callboard")" = 750 ] || fail "the settings directory does not have mode 750"
  has_notices "$system/usr/share/doc/callboard/copyright"
  dpkg-deb --field "$PACKAGES/callboard_${version}_"*.deb Recommends | has ca-certificates
  dpkg-deb --field "$PACKAGES/callboard_${version}_"*.deb Maintainer | grep -E '^[^<]+ <[^ @]+@[^ @]+>$'
  zcat "$system/usr/share/doc/callboard/changelog.gz" | has "callboard ($version) "

  use_program "$system/usr/bin"
  MANPATH=$system/usr/share/man man callboard | has invoke
  ls "$system/usr/share"/{zsh/vendor-completions/_callboard,fish/vendor_completions.d/callboard.fish}
  bash -c '. "$0"; COMP_WORDS=(callboard inv) COMP_CWORD=1; _callboard callboard inv callboard; echo "${COMPREPLY[@]}"' \
    "$system/usr/share/bash-completion/completions/callboard" | has invoke

  # systemd is not running, so verify the unit statically and run its command directly. Unknown lines only cause
  # warnings.
  local name
  for name in callboard{,-connect}.service; do
    sed -E "/^ExecStart=/s#([= ])/#\1$system/#g" "${unit%/*}/$name" >"$name"
    systemd-analyze verify --man=no "./$name" >verify.log 2>&1 || fail "$(cat verify.log)"
    if grep -F "$name" verify.log; then fail "systemd-analyze reported warnings for $name"; fi
  done
  [ -z "$(find "$system" -name '*.wants')" ] || fail "the package enables a service"
  has "$(sed -n 's/^User=//p' callboard-connect.service):" <"$system/etc/passwd"
  has CALLBOARD_SERVER= <"$system$(sed -n 's/^EnvironmentFile=//p' callboard-connect.service)"
  [ "$(stat -c %a "$system/etc/callboard-connect")" = 750 ] || fail "the connectors' directory does not have mode 750"
  # Fakeroot does not keep owners.
  [ "$(id -u)" -ne 0 ] || grep "^callboard-connect:[^:]*:$(stat -c %g "$system/etc/callboard-connect"):" "$system/etc/group"
  command=$(sed -n 's/^ExecStart=//p' callboard.service)
  callboard config view --config "$system/etc/callboard/callboard.toml" | has "/var/lib/$(sed -n 's/^StateDirectory=//p' "$unit")"
  callboard new python my-shop
  local venv
  venv=$(cd "$root" && tests/scripts/tools.sh venv python sdks/python)
  CONNECT=$(sed -n 's/^ExecStart=//p' callboard-connect.service) \
    CALLBOARD__NODE__DATA=$system/var/lib/callboard main_job "$command" "$venv/bin/python my-shop/main.py"

  # `systemctl reload` sends SIGHUP: a process without a handler ends with 128 + 1. Under `nohup` it would ignore the signal.
  local reload code=0
  reload=$(sed -n 's/^ExecReload=//p' "$unit")
  env --default-signal=HUP bash -c "export MAINPID=\$\$; ${reload:-true}; exit 0" || code=$?
  [ "$code" -eq 129 ] || fail "ExecReload does not send SIGHUP"

  echo '# mine' >>"$system/etc/callboard/callboard.toml"
  "${dpkg[@]}" --install "$PACKAGES/callboard_${version}_"*.deb
  has '# mine' <"$system/etc/callboard/callboard.toml"
  "${dpkg[@]}" --purge callboard
  [ ! -e "$system/usr/bin/callboard" ] || fail "the binary still exists after a purge"
  [ -n "$(ls "$system/var/lib/callboard")" ] || fail "a purge deleted the data"
}

# Commits a copy of the working tree to a temporary repository.
repository() {
  [ ! -d "$scratch/repository" ] || return 0
  "$root/packaging/copy.sh" "$scratch/repository"
  local git=(git -C "$scratch/repository" -c user.name=test -c user.email=test@example.org -c commit.gpgsign=false -c gc.auto=0)
  "${git[@]}" init --quiet
  "${git[@]}" add --all --force
  "${git[@]}" commit --quiet --message "The work tree"
}

check_npm_from_git() {
  repository
  echo '{}' >package.json
  npm install --prefer-offline "git+file://$scratch/repository" "${COMPILER[@]}"
  both_forms --skipLibCheck
}

check_pip_from_git() {
  local tools
  repository
  tools=$("$root/tests/scripts/tools.sh" venv packaging "$root/packaging/pypi/requirements.txt")
  python3 -m venv --without-pip venv
  "$tools/bin/pip" --python venv/bin/python install --no-compile "git+file://$scratch/repository"
  use_program "$target/debug"
  callboard new python my-shop
  main_job "callboard dev -- venv/bin/python my-shop/main.py"
}

# === run and time the checks ===

run() (
  set -e
  cd "$scratch/$1"
  trap end_check EXIT
  "check_$1"
)

checks=("$@")
[ $# -gt 0 ] || checks=(npm npm_forms npm_ai_sdk pypi maven deb npm_from_git pip_from_git)
[ -n "${CALLBOARD_PACKAGES:-}" ] || checks=(build "${checks[@]}")
passed=0
failed=0
TIMEFORMAT='%R %U %S'
for check in "${checks[@]}"; do
  mkdir "$scratch/$check"
  # Do not run this in a condition, which would disable set -e.
  { time run "$check" >"$scratch/$check.log" 2>&1 </dev/null; } 2>"$scratch/time"
  code=$?
  record "$check" $code
  if [ $code -eq 0 ]; then
    passed=$((passed + 1)) result=ok
    [ "$check" != build ] || sed -n '/[a-z]: [0-9]* s$/p; / KB  /p' "$scratch/build.log"
  else
    failed=$((failed + 1)) result=FAILED
    tail -n 60 "$scratch/$check.log" | sed 's/^/  | /'
  fi
  tail -n 1 "$scratch/time" | awk -v line="$(printf '%-7s %-14s' $result "$check")" '{ printf "%s %4.0f s %4.0f CPU\n", line, $1, $2 + $3 }'
  [ $code -eq 0 ] || [ "$check" != build ] || break
done
echo "$passed passed, $failed failed"
[ $failed -eq 0 ]
