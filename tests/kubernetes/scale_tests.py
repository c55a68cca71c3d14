"""The operator's footprint with 100 ActorHosts."""

import re
from collections import Counter
from pathlib import Path

from kube import audit_log, eventually, host, resource, system

HOSTS = 100
BATCH = 10


def test_an_idle_operator_writes_nothing_and_stays_small(ns):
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

    def full_round():
        """Returns the requests up to the point at which every ActorHost was reconciled again."""
        start = len(audit_log(ns.name))

        def requests():
            new = audit_log(ns.name)[start:]
            read = [
                it["objectRef"].get("name")
                for it in new
                if it["objectRef"]["resource"] == "actorhosts"
            ]
            return len(set(read) - {None}) == HOSTS and new

        return eventually(requests)

    # The events of the last changes follow their conditions.
    full_round()
    requests = full_round()
    assert [it["requestURI"] for it in requests if it["verb"] not in ("get", "list", "watch")] == []
    status = Path(f"/proc/{ns.process(ns.leading_operator())}/status").read_text()
    peak = int(re.search(r"VmHWM:\s+(\d+)", status)[1]) / 1024
    print(f"peak memory {peak:.0f} MiB; one round: {Counter(it['verb'] for it in requests)}")
    assert peak < 100
