"""Writes a data directory with indexes, projections and logs, for upgrade_tests.py.

Run it once for each release that changes their formats, with that release's binary:

    CALLBOARD=BINARY PYTHONPATH=tests/proxy python3 tests/queries/write_archive.py FILE.tar.gz
"""

import subprocess
import sys
import tempfile
from pathlib import Path

from deployment import Deployment
from processes import eventually, kill_tree

TYPES = {
    "Lot": {
        "indexes": {"byPrice": "price"},
        "queries": {"cheap": "SELECT _key ORDER BY price"},
        "log": {"max_entries": 2},
    },
    "Seller": {"sources": [{"type": "Lot", "key": "seller", "fields": ["price"]}]},
    "Whole": {"sources": [{"type": "Lot", "key": "seller"}]},
}


def write(archive: str) -> None:
    with tempfile.TemporaryDirectory() as folder, Deployment(Path(folder)) as app:
        client = app.start()
        host = app.host(**TYPES)
        client.call("Lot/a/set", seller="ada", price=5, log=["one", "two", "three"])
        client.run("projections", "list", "--wait")
        # Some of the metadata is then in the snapshot, and the rest only in the log.
        client.attempt("cluster", "snapshot")
        app.load("Lot", {"b": {"seller": "ada", "price": 2, "text": "x" * 1_100_000}})
        eventually(
            lambda: all(not it["pending"] for it in client.run("projections", "list")["items"])
        )
        app.stop(host)
        # This change stays in the outbox.
        app.load("Lot", {"a": {"seller": "ada", "price": 10}})
        kill_tree(app.nodes[0].process)
        subprocess.run(["tar", "-czf", archive, "-C", app.nodes[0].data, "."], check=True)


if __name__ == "__main__":
    write(sys.argv[1])
