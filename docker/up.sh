#!/usr/bin/env bash
# Starts the cluster in compose.yaml: first the nodes, which create an API key for the hosts, and then the hosts. Exits
# when every node is ready and every host is connected. Writes the keys and the CA certificate to access/, and the
# environment variables for calling the cluster to env.sh.
set -euo pipefail
umask 077

cd "$(dirname "$0")"

# Retries a command until it succeeds. After the given number of seconds, prints the given message and exits.
await() {
  local seconds=$1 fault=$2 deadline=$((SECONDS + $1))
  shift 2
  until "$@"; do
    if [ $SECONDS -ge $deadline ]; then
      echo "timed out after $seconds s: $fault" >&2
      exit 1
    fi
    sleep 0.5
  done
}

serves() { [ "$(docker inspect --format '{{.State.Health.Status}}' "$(./compose.sh ps -q "$1")")" = healthy ]; }

# Runs the CLI inside node1, authenticated with the key in access/$1.key.
callboard_as() {
  CALLBOARD_TOKEN=$(cat "access/$1.key") docker exec --env CALLBOARD_TOKEN "$node1" callboard -q "${@:2}"
}

# Creates a new API key for the hosts if the local copy is missing or the nodes reject it. The old key cannot be fetched
# again, because a key is shown only when it is created.
make_hosts_key() {
  if [ -s access/hosts.key ] && callboard_as hosts access whoami >/dev/null 2>&1; then return; fi
  callboard_as admin keys revoke hosts 2>/dev/null || true
  callboard_as admin keys create hosts --role host -o name >access/hosts.key
}

hosts_are_there() { [ "$(callboard_as admin hosts list -o jsonl | grep -c Incrementor)" -ge 3 ]; }

CALLBOARD_COMMIT=$(git rev-parse --short=8 HEAD 2>/dev/null || true) ./compose.sh build
./compose.sh up --detach node1 node2 node3
for node in node1 node2 node3; do
  await 300 "$node is not ready; see: docker/compose.sh logs $node" serves $node
done
node1=$(./compose.sh ps -q node1)
# If a host was started before this file existed, Docker has created a directory in its place.
rm -rf access/ca.pem
docker cp "$node1:/certs/ca.pem" access/ca.pem >/dev/null
make_hosts_key
./compose.sh up --detach
await 300 "a host is missing; see: docker/compose.sh logs typescript python java" hosts_are_there

cat >env.sh <<END
export CALLBOARD_SERVER=https://127.0.0.1:7070
export CALLBOARD_CA=$(printf %q "$PWD/access/ca.pem")
export CALLBOARD_TOKEN=$(cat access/admin.key)
END
printf '\nThe cluster is ready. To use the CLI with it from this shell, run:\n\n  . docker/env.sh\n'
