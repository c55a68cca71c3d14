"""Measures the times in docs/performance.md. No suite runs it: use `run.sh -s timings.py`."""

import time

from callers import Http
from kube import CHART, IMAGE, Namespace, eventually, host, run, system

ROUNDS = 7


def seconds(work):
    began = time.monotonic()
    assert work()
    return round(time.monotonic() - began, 2)


def install(ns, database):
    run("helm", "install", "callboard", CHART, f"--set=image.repository={IMAGE}", "--wait")
    ns.apply(database, system(statestore={"credentialsSecretRef": "database"}), host())
    ns.ready("actorhost/cart")
    return Http(ns).call("Counter", "a", "add", 1)


def test_times(postgres):
    ns, database = Namespace("default"), postgres.create("shop")
    print("\nfrom helm install to an answer:", seconds(lambda: install(ns, database)))
    client, automatic, direct = Http(ns), [], []
    ns.patch("actorhost/cart", autoscaler={"min": 0, "scaleDownAfter": "1s"})
    for _ in range(ROUNDS):
        eventually(lambda: not ns.hosts())
        automatic.append(seconds(lambda: client.call("Counter", "a", "add", 1)))
    # Without the operator, the same call waits only for the Pod's start.
    ns.kubectl("annotate", "actorhost/cart", "callboard.io/paused=true")
    ns.wait("actorhost/cart", "Paused")
    for _ in range(ROUNDS):
        ns.kubectl("scale", "deployment/cart", "--replicas=0")
        eventually(lambda: not ns.hosts())
        ns.kubectl("scale", "deployment/cart", "--replicas=1")
        direct.append(seconds(lambda: client.call("Counter", "a", "add", 1)))
    print("from zero hosts to an answer:", sorted(automatic))
    print("from a scaled Deployment to an answer:", sorted(direct))
