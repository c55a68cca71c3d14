# Overrides for the Docker test, which uses Debian's PostgreSQL from the base image that it builds.
services:
  postgres:
    user: postgres
    entrypoint: ["/usr/local/bin/postgres.sh"]
    command: []
    volumes: ["../tests/docker/postgres.sh:/usr/local/bin/postgres.sh:ro"]
    # Creating the database can be slow, because other suites keep the disk busy.
    healthcheck:
      timeout: 30s
      retries: 600
