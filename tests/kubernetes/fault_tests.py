"""Each fault heals, or shows a condition that says what to fix. No data is deleted."""

import os
import signal
from concurrent.futures import ThreadPoolExecutor

from callers import Http
from kube import IMAGE, eventually, host, run, system

SHOP, CART = "actorsystem/shop", "actorhost/cart"
SYSTEM = system(statestore={"type": "Postgres", "credentialsSecretRef": "database"})


def assert_data_is_intact(ns):
    assert Http(ns).call("Counter", "savings", "add", 0) == 42


def test_a_missing_actor_system_and_a_missing_secret_are_named(ns):
    ns.apply(host())
    ns.wait(CART, "ActorSystemNotFound", "shop")
    ns.apply(SYSTEM)
    ns.wait(SHOP, "SecretNotFound", "Secret database does not exist")
    eventually(lambda: "SecretNotFound" in ns.kubectl("events", "--for", SHOP, "--types=Warning"))


def test_a_wrong_password_is_named_and_heals(ns, postgres):
    right = postgres.create("shop")
    ns.apply(postgres.secret("shop", "mistyped"))
    assert "mistyped" not in ns.wait(SHOP, "Crashing", "password")["message"]
    ns.apply(right)
    ns.ready(SHOP, CART)
    assert Http(ns).call("Counter", "savings", "add", 42) == 42


def test_a_missing_node_image_stops_the_update_at_the_first_node(ns):
    old = ns.nodes()
    ns.patch(SHOP, image=f"{IMAGE}:typo")
    ns.wait(SHOP, "ImagePullFailed", f"{IMAGE}:typo")
    assert ns.condition(SHOP, "Available")["status"] == "True"
    assert_data_is_intact(ns)
    ns.patch(SHOP, image=None, settings={"node.wrkers": 2})
    ns.wait(SHOP, "Crashing", "wrkers")
    ns.patch(SHOP, settings=None)
    ns.ready(SHOP)
    assert len(old.items() & ns.nodes().items()) == 2


def test_hosts_that_cannot_start_leave_the_old_ones_running(ns):
    old = ns.hosts()
    root = {"spec": {"securityContext": {"runAsUser": 0}}}
    for broken, reason, text in [
        (host(behaviour="crash", rollout={"steps": [{"weight": 10}]}), "RolledBack", "PAYMENT_URL"),
        (host(behaviour="crash"), "Crashing", "PAYMENT_URL is not set"),
        (host(container={"image": "local.test/shop:typo"}), "ImagePullFailed", "shop:typo"),
        (host(podTemplate=root), "PodsRejected", "PodSecurity"),
        (host(podTemplate={"spec": {"nodeSelektor": {}}}), "RejectedByKubernetes", "nodeSelektor"),
    ]:
        ns.apply(broken)
        ns.wait(CART, reason, text)
        assert_data_is_intact(ns)
    ns.apply(host())
    ns.ready(CART)
    eventually(lambda: ns.hosts() == old)


def test_a_standby_operator_restores_deleted_objects_while_the_leader_is_frozen(ns):
    old, leader = ns.nodes(), ns.leading_operator()
    frozen = ns.process(leader)
    os.kill(frozen, signal.SIGSTOP)
    ns.delete("statefulset/shop", "deployment/cart", "service/shop", "secret/shop-node")
    eventually(lambda: ns.leading_operator() != leader)
    os.kill(frozen, signal.SIGCONT)
    eventually(lambda: ns.status(f"pod/{leader}")["containerStatuses"][0]["restartCount"])
    eventually(lambda: ns.status("statefulset/shop").get("readyReplicas") == 3)
    ns.replaced(old)
    ns.ready(CART)
    assert_data_is_intact(ns)


def test_a_node_that_loses_its_volume_replaces_its_old_member(ns):
    old = ns.nodes()["shop-1"]
    ns.delete("pvc/data-shop-1", "pod/shop-1")
    ns.replaced({"shop-1": old})
    assert ns.cli("cluster", "status", "-o", "json").count('"name": "shop-') == 3
    assert_data_is_intact(ns)


def test_a_deleted_actor_system_returns_with_its_data_and_keys(ns):
    kept = ["secret/shop-keys", "secret/shop-ca", "secret/shop-client", "pvc/data-shop-0"]
    before = ns.uids(*kept), ns.secret("shop-client"), ns.status(SHOP)["clusterId"]
    ns.kubectl("delete", SHOP)
    eventually(lambda: not ns.nodes())
    ns.apply(SYSTEM)
    ns.ready(SHOP, CART)
    assert (ns.uids(*kept), ns.secret("shop-client"), ns.status(SHOP)["clusterId"]) == before
    assert_data_is_intact(ns)


def test_a_second_actor_system_on_the_database_is_told_whose_it_is(ns):
    ns.apply(system("twin", replicas=1, statestore={"credentialsSecretRef": "database"}))
    message = ns.wait("actorsystem/twin", "WrongDatabase", f"{ns.name}/shop")["message"]
    assert ns.status(SHOP)["clusterId"] in message
    assert "recover" not in message.lower()
    assert "clusterId" not in ns.status("actorsystem/twin")
    ns.kubectl("delete", "actorsystem/twin")
    ns.ready(SHOP)


def test_the_manual_recovers_a_cluster_that_has_lost_its_majority(ns):
    ns.delete("pvc/data-shop-0", "pvc/data-shop-1", "pod/shop-0", "pod/shop-1")
    ns.wait(SHOP, "VolumeLost", "shop-0, shop-1")
    ns.follow_manual("Stop the nodes", "Keep the database", "Start the nodes")
    eventually(lambda: "Counter" in ns.cli("types", "list"))
    ns.ready(CART)
    assert_data_is_intact(ns)


def test_the_manual_restores_a_backup_into_a_new_database(ns, postgres):
    ns.follow_manual("Take a backup")
    assert Http(ns).call("Counter", "savings", "add", 1) == 43
    ns.follow_manual("Stop the nodes")
    ns.apply(postgres.create("second"))
    ns.follow_manual("Wait for a changed Secret", "Restore a full backup", "Start the nodes")
    ns.ready(CART)
    assert_data_is_intact(ns)


def test_a_namespace_can_be_deleted_while_the_database_is_gone(ns, postgres):
    postgres.control("halt")
    # A node notices the outage when it next uses the database. These calls reach every node.
    with ThreadPoolExecutor(30) as calls:
        for key in range(30):
            calls.submit(Http(ns).call, "Counter", str(key), "add", 1, timeout=5)
    ns.wait(SHOP, "NodeNotReady", "store")
    ns.wait(CART, "NodesUnreachable")
    ns.wait(SHOP, "NotServing", kind="Available")
    run("kubectl", "delete", "namespace", ns.name)
    assert not ns.get("namespace", ns.name)
