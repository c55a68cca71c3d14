"""Routine operations under continuous load. No call may fail, be lost or be applied twice."""

import json
import os
import signal

import pytest

from callers import CallError, Http, Load, LongTurn
from kube import IMAGE, CommandError, audit_log, eventually, host, system

SHOP, CART = "actorsystem/shop", "actorhost/cart"


@pytest.fixture(scope="module")
def load(ns, postgres):
    ns.apply(
        postgres.create("shop"), system(statestore={"credentialsSecretRef": "database"}), host()
    )
    ns.ready(SHOP, CART)
    load = Load(ns)
    yield load
    load.stop()


def evictions(ns):
    requests = [it for it in audit_log(ns.name) if it["objectRef"].get("subresource") == "eviction"]
    return [it["objectRef"]["name"] for it in requests if it["responseStatus"]["code"] == 201]


def members(ns):
    return json.loads(ns.cli("cluster", "status", "-o", "json"))["nodes"]


def test_an_upgrade_restarts_each_node_once_although_the_operator_is_killed(ns, load):
    old, operator = ns.nodes(), ns.process(ns.leading_operator())
    ns.patch(SHOP, image=f"{IMAGE}:next", settings={"log": {"format": "json"}})
    eventually(lambda: evictions(ns))
    os.kill(operator, signal.SIGKILL)

    def is_upgraded():
        assert ns.status("statefulset/shop")["readyReplicas"] >= 2
        return ns.status(SHOP)["image"] == f"{IMAGE}:next"

    eventually(is_upgraded)
    ns.replaced(old)
    assert sorted(evictions(ns)) == sorted(old)
    assert '"level":' in ns.kubectl("logs", evictions(ns)[0])
    load.check()


def test_scaling_changes_the_members_and_restarts_no_node(ns, load):
    old = ns.nodes()
    # The fourth node returns on the volume with which it was removed.
    for replicas, losses in [(5, 2), (3, 1), (4, 1), (3, 1)]:
        ns.kubectl("scale", SHOP, f"--replicas={replicas}")
        ns.ready(SHOP)
        assert len(members(ns)) == len(ns.nodes()) == replicas
        eventually(lambda losses=losses: ns.status(SHOP).get("lossesTolerated") == losses)
        load.check()
    assert ns.nodes() == old
    assert len(ns.get("pvc")) == 5


def test_only_one_node_can_be_evicted_at_a_time(ns, load):
    def evict(pod):
        body = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}}
        path = f"/api/v1/namespaces/{ns.name}/pods/{pod}/eviction"
        ns.kubectl("create", "--raw", path, "-f", "-", stdin=json.dumps(body))

    old, leader = ns.nodes(), eventually(lambda: ns.status(SHOP).get("leader"))
    eventually(lambda: ns.status("pdb/shop")["disruptionsAllowed"])
    evict(leader)
    with pytest.raises(CommandError, match="disruption budget"):
        evict(min(set(old) - {leader}))
    evict(*ns.hosts())
    ns.replaced({leader: old[leader]})
    ns.ready(CART)
    load.check()


def test_a_good_canary_gets_its_share_and_is_promoted(ns, load):
    ns.apply(host(behaviour="better", rollout={"steps": [{"weight": 25, "pause": "1h"}]}))
    ns.wait(CART, "Canary", "runs 25% of the actors")
    client = Http(ns)
    eventually(
        lambda: (
            12
            < sum("canary" in client.call("Counter", str(key), "where") for key in range(100))
            < 38
        )
    )
    ns.patch(CART, rollout={"steps": [{"weight": 25, "pause": "1s"}]})
    ns.ready(CART)
    eventually(lambda: len(ns.hosts()) == 1)
    assert "better" in json.dumps(ns.get("pod", *ns.hosts()))
    assert "cart-" not in ns.cli("rollout", "status")
    load.check()


def test_a_bad_canary_is_rolled_back(ns, load):
    stable = ns.hosts()
    ns.apply(host(behaviour="bad", rollout={"steps": [{"weight": 90, "pause": "1h"}]}))
    ns.wait(CART, "RolledBack", "turns failed")
    eventually(lambda: ns.hosts() == stable)
    assert load.check(expected_error="ACTION_ERROR") > 0
    # The spec still has the bad version, but the Deployment must come back with the stable one.
    ns.delete("deployment/cart")
    eventually(lambda: not set(stable) & set(ns.hosts()))
    load.check()


def test_the_first_version_can_be_deployed_again(ns, load):
    ns.apply(host(rollout={"steps": [{"weight": 50, "pause": "1s"}]}))
    ns.ready(CART)
    eventually(lambda: len(ns.hosts()) == 1)
    assert '"good"' in json.dumps(ns.get("pod", Http(ns).call("Counter", "a", "where")))
    load.check()


def test_calls_wait_while_the_hosts_are_at_zero_and_then_start_one(ns, load):
    ns.kubectl("scale", CART, "--replicas=0")
    eventually(lambda: not ns.hosts())
    ns.patch(CART, autoscaler={"min": 0})
    load.check()


def test_all_secrets_can_be_rotated_at_once(ns, postgres, load):
    old, hosts = ns.nodes(), ns.hosts()
    keys = [ns.secret("shop-keys")["adminKey"], ns.secret("cart-host")["token"]]
    certificate = ns.secret("shop-node")["tls.crt"]
    postgres.sql("ALTER USER shop PASSWORD 'rotated'")
    ns.apply(postgres.secret("shop", "rotated"))
    ns.delete("secret", "shop-keys", "shop-tls", "cart-host")
    ns.replaced(old)
    eventually(lambda: not set(hosts) & set(ns.hosts()))
    eventually(lambda: ns.cli("keys", "list", "-o", "name").count("cart-host") == 1)
    eventually(lambda: not ns.secret("shop-node")["previousClusterSecret"])
    assert ns.secret("shop-node")["tls.crt"] != certificate
    for key in keys:
        with pytest.raises(CallError, match="UNAUTHENTICATED"):
            Http(ns, token=key).call("Counter", "a", "where")
    load.check()


def test_an_operator_upgrade_restarts_nothing(ns, load):
    ns.patch(SHOP, image=None)
    ns.ready(SHOP, CART)
    pods, leader = ns.nodes() | ns.hosts(), ns.leading_operator()
    ns.install_operator("image.tag=later")
    eventually(lambda: len(ns.get("pods", "-lapp.kubernetes.io/name=callboard-operator")) == 2)
    # The new operator must reconcile both resources to acknowledge these changes.
    ns.patch(SHOP, disruptionBudget=True)
    ns.patch(CART, autoscaler={"max": 3})
    ns.ready(SHOP, CART)
    assert ns.leading_operator() != leader
    assert ns.nodes() | ns.hosts() == pods
    load.check()


def test_a_pod_of_a_task_pool_runs_one_task_although_three_nodes_have_some(ns, load):
    pool = {"max": 4, "maxConcurrency": 1, "idleShutdownAfter": 2000}
    ns.apply(host(container={"taskActors": [{"actorName": "Render", "workerPool": pool}]}))
    ns.ready(CART)
    eventually(lambda: len(ns.hosts()) == 1)
    turns = [LongTurn(ns, "Render") for _ in range(4)]
    assert len({turn.started().pod for turn in turns}) == 4
    for turn in turns:
        turn.finish()
    eventually(lambda: len(ns.hosts()) == 1)
    load.check()


def test_a_cluster_shrinks_to_one_node_and_grows_again(ns, load):
    # The second node must run while it is removed, and then refuses calls. The SDK retries those.
    load.check()
    load.stop()
    with Load(ns, plain_http=False):
        for replicas in [1, 3]:
            ns.patch(SHOP, replicas=replicas)
            ns.ready(SHOP)
            assert len(members(ns)) == replicas
            assert bool(ns.get("pdb/shop")) == (replicas > 1)
