"""Starts three nodes that find each other by UDP, and prints their greetings.

Usage: cluster.py DATABASE_URL
"""

import asyncio
import json
import os
import secrets
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from callboard import CallError, Client

NODES = 3
#: The command of every node. It has no address of another node, and port 0 selects a free port.
SERVE = (
    f"callboard -q -o jsonl serve --peers udp --bootstrap-expect {NODES}"
    " --listen 127.0.0.1:0 --peer-listen 127.0.0.1:0 --admin 127.0.0.1:0"
)
#: The time limit in seconds for all greetings to arrive.
TIMEOUT = 90


@contextmanager
def process(*command: str | Path, **environment: str) -> Iterator[subprocess.Popen[bytes]]:
    """Starts a process and kills it when the context exits."""
    with subprocess.Popen(command, stdout=subprocess.PIPE, env={**os.environ, **environment}) as running:
        try:
            yield running
        finally:
            running.kill()


async def print_greetings(server: str) -> None:
    """Waits until every host has greeted every node, and prints the greetings."""
    greeted: dict[str, list[str]] = {}
    async with Client(server) as client:
        while sum(map(len, greeted.values())) < NODES * NODES:
            await asyncio.sleep(0.1)
            # The call fails until a host has registered the actor.
            with suppress(CallError):
                book = await client.ref("Greetings").call("show")
                greeted = {node: sorted(entry["hosts"]) for node, entry in book.items()}
    for node, hosts in sorted(greeted.items()):
        print(f"node {node} was greeted by {', '.join(hosts)}")


def main(database: str) -> None:
    """Runs the nodes and their hosts until all greetings have arrived."""
    settings = {"CALLBOARD__STORE__URL": database, "CALLBOARD__CLUSTER__SECRET": secrets.token_hex(32)}
    with tempfile.TemporaryDirectory() as data, ExitStack() as stack:
        start = stack.enter_context
        nodes = [start(process(*SERVE.split(), "--data", f"{data}/{n}", **settings)) for n in range(NODES)]
        for node in nodes:
            line = node.stdout.readline() if node.stdout else b""
            if not line:
                sys.exit("a node failed to start; see its error above")
            ready = json.loads(line)
            host = Path(__file__).with_name("main.py")
            start(process(sys.executable, host, f"h{ready['nodeId']}", CALLBOARD_SERVER=ready["address"]))
        asyncio.run(asyncio.wait_for(print_greetings(ready["address"]), TIMEOUT))


if __name__ == "__main__":
    if not sys.argv[1:]:
        sys.exit(__doc__)
    main(sys.argv[1])
