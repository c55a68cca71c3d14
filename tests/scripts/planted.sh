#!/usr/bin/env bash
# Enables one known bug at a time, and checks that the tests find it. Ends with a table of the suites that find each bug.
#
#   tests/scripts/planted.sh [build|sim|rust|kill|chaos]...
#
# sim, rust and kill use the tests of the core suites with those names. chaos needs what tests/scripts/chaos.sh needs.
# The simulation has its own bugs (tests/simulator/src/bugs.rs). The others are compiled in by the cargo feature `planted`
# (server/types/src/planted.rs), and only into target/planted.
set -uo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
cd "$root" || exit
# shellcheck source=tests/scripts/report.sh
source tests/scripts/report.sh
target=$(realpath -m "${CARGO_TARGET_DIR:-$root/target}")
planted=$target/planted

# The simulation and the chaos test must find each bug within these limits. The core suite `sim` runs the same seeds.
SEEDS=${CALLBOARD_PLANTED_SEEDS:-400}
MINUTES=${CALLBOARD_PLANTED_MINUTES:-5}

# The unit tests that must fail with each bug: bug, crate, test filter.
declare -A UNIT_TESTS=(
  [reply-before-commit]="data_plane activation::machine"
  [no-stored-outcome]="data_plane activation::machine"
  [read-uncommitted]="data_plane activation::machine"
  [lease-not-checked]="data_plane worker::tests::lease"
  [no-takeover-wait]="control_plane lease::tests"
  [row-gone-early]="data_plane deliveries::machine"
  [delivery-not-kept]="data_plane activation::machine"
  [link-not-stored]="data_plane activation::machine"
  [walk-done-early]="data_plane channels::machine_scan"
  [follower-overtakes]="data_plane activation::machine"
  [firing-ended-early]="data_plane scheduler::machine"
)
# The bugs that a lone node always shows when it is killed. reply-before-commit shows only if a kill interrupts a commit.
KILL_BUGS=(no-stored-outcome)

table=()
missed=0

# note found|MISSED BUG SUITE DETAIL
note() {
  local code=0
  [ "$1" = found ] || code=1 missed=$((missed + 1))
  record "$3 finds $2" $code
  table+=("$(printf '%-26s %-7s %-6s %s' "$2" "$1" "$3" "${4:0:130}")")
  echo "${table[-1]}"
}

# The bug names that a program lists when it is given an unknown one.
bug_names() { "$@" 2>&1 | sed -nE 's/.*there are ([a-z, -]+).*/\1/p' | tr -d ',' | head -n 1; }

node_bugs() { bug_names "$target/debug/callboard-chaos" hunt none; }

# Shares the dependencies with the normal build, but leaves target/debug/callboard alone.
cargo_planted() {
  CARGO_BUILD_BUILD_DIR=$target cargo "$@" --locked --target-dir "$planted" --features callboard-types/planted
}

# The last two packages are selected only so that the dependencies get the same features as in the normal build.
plant_build() {
  mkdir -p "$planted"
  cargo build --quiet --locked --workspace --bins --tests &&
    cargo_planted test --no-run --lib --message-format=json-render-diagnostics -p callboard-data-plane \
      -p callboard-control-plane -p callboard-cli -p callboard-statestore-sql >"$planted/artifacts.$$" &&
    mv "$planted/artifacts.$$" "$planted/artifacts.json" &&
    cargo_planted build --workspace --bin callboard
}

plant_sim() {
  local sim=$target/debug/callboard-sim bugs bug output seed
  bugs=$(bug_names "$sim" --bug none || true) && [ -n "$bugs" ] || return
  for bug in $bugs; do
    output=$("$sim" --bug "$bug" --seeds "$SEEDS")
    seed=$(sed -nE 's/^FAILED: seed ([0-9]+),.*/\1/p' <<<"$output")
    if [ -n "$seed" ]; then
      note found "$bug" sim "seed $seed: $(sed -nE '2s/^ +//p' <<<"$output")"
    else
      note MISSED "$bug" sim "not within $SEEDS seeds"
    fi
  done
}

# expect_failure BUG SUITE COMMAND...: the command must pass without the bug, and a test must fail with it.
declare -A passes_without_bug
expect_failure() {
  local bug=$1 suite=$2 command=("${@:3}") failing
  if [ -z "${passes_without_bug[${command[*]}]:-}" ] && ! "${command[@]}" >"$planted/without-bug.log" 2>&1; then
    tail -n 40 "$planted/without-bug.log"
    note MISSED "$bug" "$suite" "the tests fail without the bug too"
    return
  fi
  passes_without_bug[${command[*]}]=yes
  failing=$(CALLBOARD_PLANTED=$bug PROPTEST_DISABLE_FAILURE_PERSISTENCE=1 "${command[@]}" 2>&1 |
    sed -nE 's/^test (\S+) \.\.\. FAILED$/\1/p' | sort | head -n 1)
  if [ -n "$failing" ]; then note found "$bug" "$suite" "$failing"; else note MISSED "$bug" "$suite" "no test fails"; fi
}

plant_rust() {
  local bugs bug crate filter executable
  bugs=$(node_bugs || true) && [ -n "$bugs" ] || return
  for bug in $bugs; do
    [ -n "${UNIT_TESTS[$bug]:-}" ] || { note MISSED "$bug" rust "add it to UNIT_TESTS in $0"; continue; }
    read -r crate filter <<<"${UNIT_TESTS[$bug]}"
    executable=$(sed -nE "s|.*\"executable\":\"([^\"]*/callboard_$crate-[0-9a-f]+)\".*|\1|p" "$planted/artifacts.json")
    expect_failure "$bug" rust "$executable" "$filter"
  done
}

plant_kill() {
  local bug
  for bug in "${KILL_BUGS[@]}"; do
    expect_failure "$bug" kill env -u CALLBOARD_REPORTS CALLBOARD="$planted/debug/callboard" tests/run.py cargo-tests kill
  done
}

plant_chaos() {
  local bugs bug output programs
  bugs=$(node_bugs || true) && [ -n "$bugs" ] && programs=$(tests/scripts/postgres.sh programs) || return
  for bug in $bugs; do
    output=$(PATH=$programs:$PATH "$target/debug/callboard-chaos" hunt "$bug" --minutes "$MINUTES" --seed 1 \
      --node-bin "$planted/debug/callboard")
    if grep -q "^$bug found " <<<"$output"; then
      note found "$bug" chaos "$(sed -nE "s/^$bug found (.*)/\1/p" <<<"$output")"
    else
      tail -n 5 <<<"$output"
      note MISSED "$bug" chaos "not within $MINUTES minutes"
    fi
  done
}

steps=("$@")
[ $# -gt 0 ] || steps=(sim rust kill chaos)
for step in "${steps[@]}"; do
  [[ $step =~ ^(build|sim|rust|kill|chaos)$ ]] || { sed -n '4s/^# */usage: /p' "$0" >&2; exit 2; }
done
plant_build || exit
for step in "${steps[@]}"; do
  [ "$step" = build ] || "plant_$step" || note MISSED all "$step" "the step could not start"
done
[ ${#table[@]} -gt 0 ] || exit 0

echo
printf '%s\n' "${table[@]}" | sort --stable --key=1,1
echo "$((${#table[@]} - missed)) passed, $missed failed"
[ $missed -eq 0 ]
