#!/usr/bin/env bash
# Runs the demo. Hosts in three languages add to the same durable actors. All processes are killed with SIGKILL under
# load, and after a restart no call is lost or applied twice. In a terminal, the script then waits so that you can
# explore the console. It stops all processes before it exits.
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
cd "$root"
target=${CARGO_TARGET_DIR:-$root/target}
export PATH="$target/debug:$PATH"

# The number of calls in the series that the kill interrupts.
CALLS=30
START_SECONDS_MAX=180
CALL_TIMEOUT=3m

say() { printf '\n\033[1m%s\033[0m\n' "$*"; }
[ -t 1 ] || say() { printf '\n%s\n' "$*"; }

fail() {
  echo "demo: $*" >&2
  exit 1
}

# === background processes ===

declare -A pids

finish() {
  local code=$?
  for pid in "${pids[@]}"; do kill -9 -- "-$pid" 2>/dev/null || true; done
  if [ $code -ne 0 ]; then
    for log in "$folder"/*.log; do
      echo "--- $log" >&2
      tail -n 30 "$log" >&2
    done
  else
    rm -rf "$folder"
  fi
  exit $code
}

# Starts a program in its own process group, so that killing the group also kills its children.
start() {
  local name=$1
  shift
  set -m
  "$@" >>"$folder/$name.log" 2>&1 </dev/null &
  pids[$name]=$!
  set +m
}

kill_hard() {
  local name
  for name in "$@"; do
    kill -9 -- "-${pids[$name]}"
    wait "${pids[$name]}" 2>/dev/null || true
    unset "pids[$name]"
  done
}

wait_until() {
  local what=$1 deadline=$((SECONDS + START_SECONDS_MAX))
  shift
  until "$@" >/dev/null 2>&1; do
    [ $SECONDS -lt $deadline ] || fail "timed out waiting until $what"
    sleep 0.1
  done
}

start_node() {
  start node callboard dev --port "$port" --admin-port 0 --data "$folder/data"
  wait_until "the node is ready" callboard health --service readiness
}

start_host() {
  start "$1" env CALLBOARD_SERVER="$CALLBOARD_SERVER" tests/scripts/incrementor.sh run "$1"
}

invoke() { callboard invoke --timeout "$CALL_TIMEOUT" "$@"; }

# Succeeds if exactly $1 hosts serve the Incrementor type.
hosts_are() {
  local hosts
  hosts=$(callboard types list -o jsonl -q | sed -nE 's/.*"name":"Incrementor".*"hosts":([0-9]+).*/\1/p')
  [ "${hosts:-0}" -eq "$1" ]
}

# Generates a request id as the SDKs do: a UUIDv7, which contains the time of the first attempt. Retries reuse it.
new_id() {
  python3 -c '
import os, time, uuid
bits = int(time.time() * 1000) << 80 | int.from_bytes(os.urandom(10), "big")
bits = bits & ~(0xF << 76) & ~(3 << 62) | 7 << 76 | 2 << 62
print(uuid.UUID(int=bits))'
}

# Prints an estimate of how many minutes the demo takes on this machine if nothing is built yet. Scales a reference
# measurement by the machine's speed, and divides its parallel part by the number of processors. The result is a range,
# because the speed of a shared machine can halve or double during the run.
clean_run_minutes() {
  (cd tests && python3 -B -c '
from runner import machine
serial = 80
parallel = 560
calibration = 1.25
seconds = (serial + parallel / machine.processors()) * machine.calibration_seconds() / calibration
print(max(1, round(0.6 * seconds / 60)), "to", max(3, round(1.4 * seconds / 60)))')
}

# === the demo ===

began=$SECONDS
if [ -x "$target/debug/callboard" ]; then
  echo "The node has been built before. The demo takes one to three minutes, plus the time to compile what has changed."
else
  echo "The first run downloads and compiles everything. On this machine, that takes $(clean_run_minutes) minutes."
fi
build() {
  local what=$1 start=$SECONDS
  shift
  say "Building $what"
  "$@"
  echo "$what: $((SECONDS - start)) s"
}
build "the node" cargo build --locked --bin callboard
for language in typescript python java; do
  build "the host in $language" tests/scripts/incrementor.sh build "$language"
done

folder=$(mktemp -d "$target/demo.XXXXXX")
trap finish EXIT
# Picks a port below the ephemeral range and the range that tests use, so that it stays free while the node is down.
port=$(python3 -c '
import random, socket
while True:
    port = random.randrange(15_000, 20_000)
    with socket.socket() as probe:
        if probe.connect_ex(("127.0.0.1", port)):
            break
print(port)')
export CALLBOARD_SERVER=127.0.0.1:$port

say "Starting one node with an embedded store"
start_node
callboard health

say "Each language in turn adds 1 to the same two actors; its host is then killed with SIGKILL"
for language in typescript python java; do
  start_host "$language"
  wait_until "the $language host is connected" hosts_are 1
  for key in alpha beta; do
    echo "Incrementor/$key Add 1 -> $(invoke "Incrementor/$key" Add -d '{"amount": 1}' -o jsonl |
      sed -E 's/.*"reply":(\{[^}]*\}).*/\1/')"
  done
  kill_hard "$language"
  wait_until "the node detects that the host has disconnected" hosts_are 0
done

say "Running all three hosts together"
for language in typescript python java; do start_host "$language"; done
wait_until "three hosts are connected" hosts_are 3
invoke Incrementor/alpha Add -d '{"amount": 1}' -q
callboard hosts list

say "Making $CALLS calls; halfway through, the node and all hosts are killed with SIGKILL"
ids=()
for _ in $(seq "$CALLS"); do ids+=("$(new_id)"); done
mkfifo "$folder/acknowledged"
(
  for call in "${!ids[@]}"; do
    # The first half must succeed before the kill, however slowly. Only later calls get a short timeout.
    [ "$call" -lt $((CALLS / 2)) ] || CALL_TIMEOUT=5s
    invoke Incrementor/gamma Add -d '{"amount": 1}' --key "${ids[call]}" -q -o name || break
  done >"$folder/acknowledged" 2>"$folder/interrupted.log"
) &
caller=$!
acknowledged=0
while read -r _; do
  acknowledged=$((acknowledged + 1))
  if [ "$acknowledged" -eq $((CALLS / 2)) ]; then kill_hard node typescript python java; fi
done <"$folder/acknowledged"
wait "$caller" || true
[ "$acknowledged" -ge $((CALLS / 2)) ] || fail "a call failed before anything was killed"
echo "$acknowledged of $CALLS calls were acknowledged before the kill:"
head -n 1 "$folder/interrupted.log"

say "Restarting everything, and retrying all $CALLS calls with the same request ids"
start_node
for language in typescript python java; do start_host "$language"; done
wait_until "three hosts are connected" hosts_are 3
for id in "${ids[@]}"; do
  invoke Incrementor/gamma Add -d '{"amount": 1}' --key "$id" -q -o name >/dev/null
done

say "The totals: nothing lost, nothing applied twice"
check() {
  local key=$1 expected=$2 total
  total=$(invoke "Incrementor/$key" Total -o jsonl | sed -E 's/.*"total":"?([0-9]+).*/\1/')
  echo "Incrementor/$key: $total, expected $expected"
  [ "$total" = "$expected" ] || fail "Incrementor/$key is $total instead of $expected"
}
check alpha 4
check beta 3
check gamma "$CALLS"
callboard state get Incrementor/gamma

if [ -t 0 ] && [ -t 1 ] && [ -z "${CI:-}" ]; then
  say "The console: http://$CALLBOARD_SERVER/console/"
  echo "For the command line: export CALLBOARD_SERVER=$CALLBOARD_SERVER"
  echo "The node and the hosts run until you press Enter or Ctrl-C."
  # Ctrl-C stops only the subshell, because the node and the hosts have their own process groups.
  trap : INT
  (read -r _) || true
  trap - INT
fi

say "Shutting down gracefully"
stop() {
  local name
  for name in "$@"; do
    kill -TERM "${pids[$name]}"
    wait "${pids[$name]}" || fail "$name exited with code $?"
    kill -0 -- "-${pids[$name]}" 2>/dev/null && fail "$name left a child process running"
    unset "pids[$name]"
  done
}
stop typescript python java node
echo "nothing is left running; $((SECONDS - began)) s"
