# What the test replaces: PostgreSQL is Debian's, in the base image that the test made.
services:
  postgres:
    user: postgres
    entrypoint: ["/usr/local/bin/postgres.sh"]
    command: []
    volumes: ["../tests/docker/postgres.sh:/usr/local/bin/postgres.sh:ro"]
    # The database is made on a disk that other suites keep busy.
    healthcheck:
      timeout: 30s
      retries: 600
