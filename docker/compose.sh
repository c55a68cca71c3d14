#!/usr/bin/env bash
# Runs Docker Compose (the plugin or the standalone program) on compose.yaml. On first use, generates the cluster secret
# and the admin key.
#
#   docker/compose.sh up --build --detach
#
# Set CALLBOARD_COMPOSE to an additional Compose file to override settings in compose.yaml.
set -euo pipefail

cd "$(dirname "$0")"
if [ -z "${CALLBOARD_SECRET:-}" ]; then
  if [ ! -f .env ]; then
    (umask 077 && echo "CALLBOARD_SECRET=$(head -c 32 /dev/urandom | base64)" >.env)
  fi
  set -a
  # shellcheck source=/dev/null
  . ./.env
  set +a
fi
if [ ! -s access/admin.key ]; then
  (umask 077 && mkdir -p access && head -c 32 /dev/urandom | base64 >access/admin.key)
fi
CALLBOARD_ADMIN_KEY=$(cat access/admin.key)
# This key does not exist until up.sh has created it on the running nodes.
CALLBOARD_HOSTS_KEY=$(cat access/hosts.key 2>/dev/null) || true
export CALLBOARD_ADMIN_KEY CALLBOARD_HOSTS_KEY
export DOCKER_BUILDKIT=1 COMPOSE_DOCKER_CLI_BUILD=1
if docker compose version >/dev/null 2>&1; then
  exec docker compose --project-name callboard --file compose.yaml ${CALLBOARD_COMPOSE:+--file "$CALLBOARD_COMPOSE"} "$@"
elif command -v docker-compose >/dev/null; then
  exec docker-compose --project-name callboard --file compose.yaml ${CALLBOARD_COMPOSE:+--file "$CALLBOARD_COMPOSE"} "$@"
fi
echo "Docker Compose is not installed: install the docker compose plugin, or docker-compose" >&2
exit 1
