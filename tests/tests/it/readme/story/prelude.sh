# Shell functions that implement a story's steps. The script runs in a copy of the repository; WORK_DIR is its parent
# directory.
set -euo pipefail

WORK_DIR=$(cd .. && pwd)
# The startup timeout for a background command, long enough for a cold JVM on a busy machine.
START_SECONDS_MAX=180
declare -A pids

# On exit, kill all background commands. Each one is the leader of its own process group.
finish() {
  local code=$?
  for pid in "${pids[@]}"; do kill -9 -- "-$pid" 2>/dev/null || true; done
  if [ $code -ne 0 ]; then tail -n 40 "$WORK_DIR"/background-*.log || true; fi
  exit $code
}
trap finish EXIT

file() {
  mkdir -p "$(dirname "$1")"
  cat >"$1"
}

run() {
  cat >"$WORK_DIR/commands"
  sed 's/^/+ /' "$WORK_DIR/commands"
  # shellcheck disable=SC1091
  source "$WORK_DIR/commands" >"$WORK_DIR/printed" </dev/null
  cat "$WORK_DIR/printed"
}

printed() {
  cat >"$WORK_DIR/promised"
  diff -u --label "the page" "$WORK_DIR/promised" --label "in fact" "$WORK_DIR/printed"
}

background() {
  cat >"$WORK_DIR/background-$1"
  start "$1"
}

start() {
  echo "+ $(cat "$WORK_DIR/background-$1")   # in terminal $1"
  set -m
  bash "$WORK_DIR/background-$1" >>"$WORK_DIR/background-$1.log" 2>&1 </dev/null &
  pids[$1]=$!
  set +m
  wait_until_ready "$1"
}

# The first background command is the node. All later ones are hosts.
wait_until_ready() {
  local deadline=$((SECONDS + START_SECONDS_MAX))
  until is_ready "$1"; do
    kill -0 "${pids[$1]}" 2>/dev/null || { echo "terminal $1 ended" >&2; exit 1; }
    [ $SECONDS -lt $deadline ] || { echo "terminal $1 is not ready in time" >&2; exit 1; }
    sleep 0.1
  done
}

is_ready() {
  if [ "$1" -eq 1 ]; then
    callboard health --service readiness >/dev/null 2>&1
  else
    # Count only hosts with types, because a host is listed as soon as it connects, before it has registered.
    [ "$(callboard hosts list -o jsonl 2>/dev/null | grep -c '"types":\["')" -ge $(($1 - 1)) ]
  fi
}

kill_and_start_again() {
  local number
  echo "+ kill -9 everything"
  for number in "${!pids[@]}"; do kill -9 -- "-${pids[$number]}"; done
  wait || true
  # `wait` covers only the shells. The node may still hold its data directory and port, so wait for each whole process
  # group.
  for number in "${!pids[@]}"; do
    while [[ $(ps -A -L -o pgid=,stat= | awk -v group="${pids[$number]}" '$1 == group { print $2 }') =~ [DRS] ]]; do sleep 0.05; done
  done
  for number in $(printf '%s\n' "${!pids[@]}" | sort -n); do start "$number"; done
}
