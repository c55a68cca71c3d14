"""ActorHosts and Activators, on one node with SQLite."""

import json

import pytest

from callers import CallError, Http, Load, LongTurn
from kube import CommandError, eventually, host, resource, secret, system
from processes import request

SHOP, CART = "actorsystem/shop", "actorhost/cart"
FROM_ZERO = {"min": 0, "max": 3, "turnsPerHost": 1, "scaleDownAfter": "3s"}


def total(ns, key):
    """Reads a counter from the store, which starts no host."""
    try:
        return json.loads(ns.cli("state", "get", f"Counter/{key}", "-q"))["total"]
    except CommandError, ValueError, TypeError:
        return 0


def test_a_host_has_only_the_permission_to_host(ns):
    ns.apply(system(connectors={"secretRef": "brokers"}), secret("brokers", hook="h" * 32), host())
    ns.ready(SHOP, CART)
    assert ns.status(CART)["types"] == ["default/Counter", "default/Render"]
    assert Http(ns).call("Counter", "a", "add", 1) == 1
    with pytest.raises(CallError, match="PERMISSION_DENIED"):
        Http(ns, token=ns.secret("cart-host")["token"]).call("Counter", "a", "add", 1)


def test_a_pod_that_does_not_register_is_not_ready(ns):
    idle = {"image": "local.test/busybox:1", "command": ["sleep", "3600"]}
    ns.apply(host("idle", container=idle, terminationGracePeriodSeconds=1))
    pod = eventually(lambda: min(ns.hosts("idle"), default=None))
    ns.kubectl("wait", f"pod/{pod}", "--for=condition=ContainersReady", "--timeout=300s")
    assert "0/1" in ns.kubectl("get", "deployment/idle")
    assert ns.condition("actorhost/idle", "Available")["status"] == "False"
    ns.kubectl("delete", "actorhost/idle")


def test_a_call_and_a_timer_start_a_host_from_zero(ns):
    ns.apply(host(autoscaler=FROM_ZERO))
    eventually(lambda: not ns.hosts())
    assert ns.condition(CART, "Available")["status"] == "True"
    client = Http(ns)
    assert client.call("Counter", "a", "add", 1) == 2
    client.call("Counter", "timer", "remind", 15)
    eventually(lambda: not ns.hosts())
    eventually(lambda: total(ns, "timer") == 1)


def test_a_mistake_in_a_host_at_zero_leaves_the_old_version_serving(ns):
    for mistake, reason in [
        ({"image": "local.test/shop:typo"}, "ImagePullFailed"),
        ({"resources": {"limit": {}}}, "RejectedByKubernetes"),
    ]:
        eventually(lambda: not ns.hosts())
        ns.apply(host(container=mistake, autoscaler=FROM_ZERO))
        ns.wait(CART, reason)
        assert Http(ns).call("Counter", "a", "add", 0) == 2
        ns.apply(host(autoscaler=FROM_ZERO))
    eventually(lambda: not ns.hosts())


def test_scaling_to_zero_by_hand_also_stops_a_canary(ns):
    ns.apply(host(behaviour="better", rollout={"steps": [{"weight": 50, "pause": "1h"}]}))
    ns.wait(CART, "Canary", "runs 50%")
    ns.kubectl("scale", CART, "--replicas=0")
    eventually(lambda: not ns.hosts())
    ns.apply(host(replicas=1, autoscaler=FROM_ZERO))
    ns.ready(CART)


def test_the_pods_follow_the_demand_and_a_busy_one_is_spared(ns):
    turns = [LongTurn(ns, "Counter").started() for _ in range(2)]
    eventually(lambda: ns.status(CART)["readyReplicas"] == 2)
    # This turn goes to the newer Pod, which Kubernetes would stop first.
    last = LongTurn(ns, "Counter").started()
    eventually(lambda: ns.status(CART)["readyReplicas"] == 3)
    for turn in turns:
        turn.finish()
    eventually(lambda: ns.status(CART)["replicas"] == 1)
    assert "deletionTimestamp" not in ns.get("pod", last.pod)["metadata"]
    last.finish()
    eventually(lambda: not ns.hosts())


def test_task_actors_run_on_a_pool_of_their_own_and_survive_a_deploy(ns):
    pool = {"max": 2, "maxConcurrency": 1, "idleShutdownAfter": 2000}
    tasks = {"taskActors": [{"actorName": "Render", "workerPool": pool}]}
    ns.apply(host(container=tasks))
    ns.ready(CART)
    assert len(ns.hosts()) == 1
    turns = [LongTurn(ns, "Render") for _ in range(2)]
    pods = {turn.started().pod for turn in turns}
    assert len(pods) == 2 and all(pod.startswith("cart-task-render-") for pod in pods)
    assert Http(ns).call("Counter", "a", "where") not in pods
    ns.apply(host(behaviour="better", container=tasks))
    ns.ready(CART)
    for turn in turns:
        turn.finish()
    eventually(lambda: len(ns.hosts()) == 1)


def test_a_schedule_follows_its_activator(ns):
    call = {"type": "Counter", "key": "cron", "action": "add", "argument": 10}
    ns.apply(
        resource("Activator", "tick", actorSystem="shop", schedule={"cron": "61 * * * *"} | call)
    )
    ns.wait("activator/tick", "RejectedByNodes", "cron")
    ns.patch("activator/tick", schedule={"cron": "@yearly", "action": "ad"})
    ns.wait("activator/tick", "UnknownTarget", "no action ad")
    ns.patch("activator/tick", schedule={"cron": "* * * * * *", "action": "add"})
    eventually(lambda: total(ns, "cron") >= 20)
    ns.patch("activator/tick", suspend=True)
    ns.ready("activator/tick")
    assert '"paused": true' in ns.cli("schedule", "list", "-o", "json")
    ns.kubectl("delete", "activator/tick")
    eventually(lambda: "tick" not in ns.cli("schedule", "list"))


def test_a_connector_follows_its_activator_and_starts_a_host(ns):
    ns.apply(host(autoscaler=FROM_ZERO))
    target = {
        "type": "Counter",
        "action": "add",
        "key": {"constant": "hook"},
        "id": {"header": "id"},
    }
    webhook = {"webhook": {"bearer_token": {"secret": "hook"}}}
    ns.apply(
        resource(
            "Activator", "orders", actorSystem="shop", source=webhook | target | {"acton": "add"}
        )
    )
    ns.wait("activator/orders", "InvalidSpec", "acton")
    ns.patch("activator/orders", source={"acton": None})
    ns.ready("activator/orders")
    eventually(lambda: not ns.hosts())
    url = f"http://shop-connect.{ns.name}.svc.cluster.local:7073/webhooks/orders"
    headers = {"Authorization": f"Bearer {'h' * 32}", "id": "1", "Content-Type": "application/json"}
    assert request(url, b"7", headers)[0] in (200, 202)
    eventually(lambda: total(ns, "hook") == 7)
    ns.kubectl("delete", "activator/orders")
    eventually(lambda: "orders" not in ns.cli("connectors", "list"))


def test_a_deleted_host_loses_its_key(ns):
    ns.kubectl("delete", CART)
    eventually(lambda: "-host" not in ns.cli("keys", "list", "-o", "name"))


def test_an_http_host_is_updated_without_failed_calls(ns):
    container = {"protocol": "http", "command": ["python3", "/app/counter.py"]}
    # As process 1, this program ignores SIGTERM.
    spec = {"container": container, "podTemplate": {"spec": {"shareProcessNamespace": True}}}
    ns.apply(host("web", **spec))
    ns.ready("actorhost/web")
    old = ns.hosts("web")
    with Load(ns, callers=4, argument={"amount": 1}, total=lambda reply: reply["total"]):
        ns.apply(host("web", behaviour="better", **spec))
        ns.ready("actorhost/web")
        eventually(lambda: not set(old) & set(ns.hosts("web")))
    assert "FailedPreStopHook" not in ns.kubectl("events", "--for", f"pod/{min(old)}")
