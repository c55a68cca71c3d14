# Publishes the nodes' health and metrics ports on loopback. Usage: CALLBOARD_COMPOSE=metrics.yaml make up
#
# These ports have no authentication. Containers on the same network can read them too.
x-open: &open
  CALLBOARD__LISTEN__ADMIN: 0.0.0.0:7071

services:
  node1:
    environment: *open
    ports: ["127.0.0.1:7071:7071"]
  node2:
    environment: *open
    ports: ["127.0.0.1:7171:7071"]
  node3:
    environment: *open
    ports: ["127.0.0.1:7271:7071"]
