#!/usr/bin/env bash
# Starts the cluster of compose.yaml: the nodes, which make a key for the hosts, and then the hosts. Ends when every node serves
# and every host is there. access/ holds the keys and the CA's certificate, and env.sh what a shell needs to call the cluster.
set -euo pipefail
umask 077

cd "$(dirname "$0")"

# Repeats a command until it succeeds; after so many seconds says what is wrong.
await() {
  local seconds=$1 fault=$2 deadline=$((SECONDS + $1))
  shift 2
  until "$@"; do
    if [ $SECONDS -ge $deadline ]; then
      echo "after $seconds s $fault" >&2
      exit 1
    fi
    sleep 0.5
  done
}

serves() { [ "$(docker inspect --format '{{.State.Health.Status}}' "$(./compose.sh ps -q "$1")")" = healthy ]; }

# The command line of a node, for whoever has the key in a file of access/.
callboard_as() {
  CALLBOARD_TOKEN=$(cat "access/$1.key") docker exec --env CALLBOARD_TOKEN "$node1" callboard -q "${@:2}"
}

# A key is shown only when it is made. One that was lost here, or that the nodes do not know, is made anew.
make_hosts_key() {
  if [ -s access/hosts.key ] && callboard_as hosts access whoami >/dev/null 2>&1; then return; fi
  callboard_as admin keys revoke hosts 2>/dev/null || true
  callboard_as admin keys create hosts --role host -o name >access/hosts.key
}

hosts_are_there() { [ "$(callboard_as admin hosts list -o jsonl | grep -c Incrementor)" -ge 3 ]; }

./compose.sh build
./compose.sh up --detach node1 node2 node3
for node in node1 node2 node3; do
  await 300 "$node does not serve; see: docker/compose.sh logs $node" serves $node
done
node1=$(./compose.sh ps -q node1)
# Where a host was started before there was the file, Docker has put a folder.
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
printf '\nThe cluster serves. To let the command line of this shell call it:\n\n  . docker/env.sh\n'
