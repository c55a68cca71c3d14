"""The operator's footprint with 100 ActorHosts."""

import re
from pathlib import Path

from kube import host, idle, resource, system

HOSTS = 100
BATCH = 10


def test_an_idle_operator_only_watches_and_stays_small(ns):
    ns.apply(system())
    # Starting all Pods at once would starve a machine with two cores.
    for first in range(0, HOSTS, BATCH):
        names = [f"host-{index}" for index in range(first, first + BATCH)]
        # The API server rewrites this quantity, which must not look like a change.
        container = {"resources": {"requests": {"cpu": "0.005"}}}
        ns.apply(*(host(name, container=container, autoscaler={"min": 1}) for name in names))
        ns.ready(*(f"actorhost/{name}" for name in names))
    schedule = {"every": "1s", "type": "Counter", "key": "a", "action": "add", "argument": 1}
    ns.apply(resource("Activator", "tick", actorSystem="shop", schedule=schedule))
    ns.ready("activator/tick", "actorsystem/shop")
    idle(ns.name, renewals=10)
    status = Path(f"/proc/{ns.process(ns.leading_operator())}/status").read_text()
    peak = int(re.search(r"VmHWM:\s+(\d+)", status)[1]) / 1024
    print(f"peak memory {peak:.0f} MiB")
    assert peak < 100
