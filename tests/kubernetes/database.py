"""A PostgreSQL server on the test machine that Pods can reach."""

from pathlib import Path

from kube import MACHINE, run, secret
from processes import ROOT

SCRIPT = ROOT / "tests/scripts/postgres.sh"
# Spawn's layout has the password in a key of its own, so the operator must encode it.
PASSWORD = "p@ss/w%41rd$(x)"


class Postgres:
    def __init__(self):
        self._admin, self._folder = run(SCRIPT, "start").split()
        self.port = Path(self._folder, "port").read_text().strip()
        with Path(self._folder, "data/pg_hba.conf").open("a") as rules:
            rules.write("host all all 10.244.0.0/24 scram-sha-256\n")
        self.sql(f"ALTER SYSTEM SET listen_addresses = '127.0.0.1,{MACHINE}'")
        self.control("halt")
        self.control("again")

    def control(self, command):
        run(SCRIPT, command, self._folder)

    def sql(self, statement):
        return run(f"{run(SCRIPT, 'programs').strip()}/psql", self._admin, "-Atc", statement)

    def create(self, name, password=PASSWORD):
        """Creates a database and its user, and returns their Secret."""
        self.sql(f"CREATE USER {name} PASSWORD '{password}'")
        self.sql(f"CREATE DATABASE {name} OWNER {name}")
        return self.secret(name, password)

    def secret(self, name, password=PASSWORD, **more):
        address = {"host": MACHINE, "port": self.port, "database": name}
        return secret("database", **address, username=name, password=f"{password}\n", **more)
