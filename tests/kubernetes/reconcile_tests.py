"""The reconcilers, with a real API server, node and host. reconcile.sh runs this file.

A ready ActorSystem or ActorHost is reconciled only every ten minutes. Each reaction that a test
waits for therefore comes from a watch.
"""

import contextlib
import sys
from datetime import UTC, datetime, timedelta
from itertools import pairwise
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, load_pem_private_key

from control_plane import ADDRESS, ControlPlane
from kube import (
    FOLDER,
    CommandError,
    Namespace,
    audit_log,
    eventually,
    host,
    idle,
    resource,
    run,
    secret,
    system,
)
from processes import CALLBOARD, request

SHOP, CART = "actorsystem/shop", "actorhost/cart"
KEYS = {"adminKey": "a" * 32, "clusterSecret": "c" * 32}
KINDS = "configmaps,deployments,hpa,pdb,secrets,services,statefulsets"


@pytest.fixture(scope="module")
def ns():
    return Namespace("test")


@pytest.fixture(scope="module", autouse=True)
def plane(ns):
    with ControlPlane(ns) as plane:
        plane.start_kubernetes()
        plane.start_operator()
        yield plane


def objects(ns, label):
    found = ns.get(KINDS, f"-lcallboard.io/{label}")
    return {f"{it['kind']}/{it['metadata']['name']}" for it in found}


def cli(ns, *arguments):
    env = {
        "CALLBOARD_SERVER": f"https://{ADDRESS}:7070",
        "CALLBOARD_CA": FOLDER / "shop-0/secrets/ca.crt",
        "CALLBOARD_TOKEN": ns.secret("shop-node")["adminKey"],
    }
    return run(CALLBOARD, *arguments, env=env)


def start_node(ns, plane):
    def is_ready():
        with contextlib.suppress(OSError):
            return request(f"http://{ADDRESS}:7071/readyz")[0] == 200

    eventually(ns.nodes)
    plane.start_pod("shop-0", CALLBOARD, "serve")
    eventually(is_ready)
    plane.set_ready("shop-0")
    ns.ready(SHOP)


def reads(ns, name):
    """Returns when the operator has read the object with this name."""
    found = [it for it in audit_log(ns.name) if it["objectRef"].get("name") == name]
    return [datetime.fromisoformat(it["requestReceivedTimestamp"]).timestamp() for it in found]


def test_an_error_is_retried_with_growing_delays(ns):
    ns.apply(system(keysSecretRef="keys", tls={"hosts": [ADDRESS]}))
    ns.wait(SHOP, "SecretNotFound", "Secret keys does not exist")

    def delays():
        found = [later - earlier for earlier, later in pairwise(reads(ns, "keys"))]
        return max(found, default=0) > 3.5 and found

    assert len(eventually(delays)) <= 6


def test_a_secret_that_appears_is_read_before_the_next_retry(ns):
    last = reads(ns, "keys")[-1]
    ns.apply(secret("keys", **KEYS))
    following = eventually(lambda: [it for it in reads(ns, "keys") if it > last])
    assert following[0] - last < 7


def test_an_actor_system_gets_its_objects_and_a_key_for_clients(ns, plane):
    start_node(ns, plane)
    assert ns.status(SHOP)["leader"] == "shop-0"
    expected = {"ConfigMap/shop-nodes", "Service/shop", "Service/shop-nodes", "StatefulSet/shop"}
    expected |= {f"Secret/shop-{it}" for it in ["ca", "client", "node", "tls"]}
    assert objects(ns, "actor-system=shop") == expected


def test_an_actor_host_is_ready_once_its_pod_has_registered(ns, plane):
    ns.apply(host())
    [pod] = eventually(ns.hosts)
    plane.start_pod(pod, sys.executable, Path(__file__).with_name("app") / "main.py")
    ns.kubectl("wait", f"pod/{pod}", "--for=condition=callboard.io/registered", "--timeout=90s")
    plane.set_ready(pod)
    ns.ready(CART)
    assert ns.status(CART)["types"] == ["default/Counter", "default/Render"]
    assert objects(ns, "actor-host=cart") == {"Deployment/cart", "Secret/cart-host"}


def test_optional_objects_follow_the_spec(ns):
    autoscaler = {"min": 2, "averageCpuUtilizationPercentage": 80}
    ns.apply(host("web", container={"ports": [{"containerPort": 80}]}, autoscaler=autoscaler))
    ns.patch(SHOP, connectors={})
    optional = {"HorizontalPodAutoscaler/web", "PodDisruptionBudget/web", "Service/web"}
    eventually(lambda: optional < objects(ns, "actor-host=web"))
    connectors = {"Deployment/shop-connect", "Service/shop-connect"}
    eventually(lambda: connectors < objects(ns, "actor-system=shop"))
    ns.apply(host("web"))
    ns.patch(SHOP, connectors=None)
    eventually(lambda: not optional & objects(ns, "actor-host=web"))
    eventually(lambda: not connectors & objects(ns, "actor-system=shop"))


def test_a_field_that_the_operator_does_not_know_reaches_the_api_server(ns):
    ns.apply(host("web", replicas=2, podTemplate={"spec": {"nodeSelektor": {}}}))
    ns.wait("actorhost/web", "RejectedByKubernetes", "nodeSelektor")
    assert ns.get("deployment/web")["spec"]["replicas"] == 2


def test_a_spec_that_cannot_be_read_affects_no_other_resource(ns):
    ns.apply(host("web", terminationGracePeriodSeconds=2**40))
    ns.wait("actorhost/web", "InvalidSpec", str(2**40))
    ns.patch(CART, disruptionBudget=False)
    ns.ready(CART)
    ns.kubectl("delete", "actorhost/web")
    eventually(lambda: not objects(ns, "actor-host=web"))


def test_mistakes_in_a_backup_are_rejected_by_kubectl(ns):
    bucket = {"url": "s3://backups/shop"}
    for spec, message in [
        ({"backup": {"url": "backups/shop"}}, "must start with s3://"),
        ({"backup": {"url": "s3://key:secret@backups/shop"}}, "no credentials"),
        ({"backup": {"url": "/data/backup"}}, "would be lost with the node"),
        ({"backup": bucket | {"retention": "6m"}}, "must be a duration"),
        ({"restoreFrom": bucket | {"at": "yesterday"}}, "date-time"),
        ({"backup": bucket, "restoreFrom": bucket | {"at": "2027-01-31T09:30:00Z"}}, "new backup"),
    ]:
        with pytest.raises(CommandError, match=message):
            ns.apply(system("mistake", **spec))


def test_a_schedule_follows_its_activator(ns):
    schedule = {"cron": "@yearly", "type": "Counter", "key": "a", "action": "add"}
    for name in ["kept", "deleted"]:
        ns.apply(resource("Activator", name, actorSystem="shop", schedule=schedule))
        ns.ready(f"activator/{name}")
    assert "k8s:deleted" in cli(ns, "schedule", "list")
    ns.kubectl("delete", "activator/deleted")
    eventually(lambda: "k8s:deleted" not in cli(ns, "schedule", "list"))
    assert "k8s:kept" in cli(ns, "schedule", "list")


@pytest.mark.parametrize("name", ["service/shop", "configmap/shop-nodes", "secret/shop-node"])
def test_a_deleted_object_is_created_again(ns, name):
    ns.delete(name)
    eventually(lambda: ns.get(name))
    ns.ready(SHOP)


@pytest.mark.parametrize(
    ("name", "change"),
    [
        ("deployment/cart", {"revisionHistoryLimit": 9}),
        ("service/shop-nodes", {"publishNotReadyAddresses": False}),
    ],
)
def test_an_edit_is_undone(ns, name, change):
    before = ns.get(name)["spec"]
    ns.patch(name, **change)
    eventually(lambda: ns.get(name)["spec"] == before)


def test_a_changed_secret_is_checked_and_then_restarts_the_node(ns, plane):
    old = ns.nodes()
    ns.apply(secret("keys", **KEYS | {"adminKey": "short"}))
    ns.wait(SHOP, "InvalidSecret", "adminKey")
    assert ns.nodes() == old
    ns.apply(secret("keys", **KEYS | {"adminKey": "b" * 32}))
    eventually(lambda: ns.nodes() not in ({}, old))
    start_node(ns, plane)
    ns.ready(CART, "activator/kept")


def test_the_key_of_a_deleted_host_is_revoked(ns):
    eventually(lambda: "web-host" not in cli(ns, "keys", "list", "-o", "name"))
    assert "cart-host" in cli(ns, "keys", "list", "-o", "name")


def test_an_idle_operator_neither_reads_nor_writes(ns):
    # This is longer than the interval at which the operator asks the nodes about an Activator.
    idle(ns.name, renewals=4)


def test_the_expiry_of_a_certificate_is_noticed_without_an_event_in_kubernetes(ns, plane):
    def restart_with(name):
        old = ns.nodes()
        ns.patch(SHOP, tls={"secretRef": name})
        eventually(lambda: ns.nodes() not in ({}, old))
        start_node(ns, plane)

    tls = ns.secret("shop-tls")
    current = x509.load_pem_x509_certificate(tls["tls.crt"].encode())
    copy = x509.CertificateBuilder(
        issuer_name=current.issuer,
        subject_name=current.subject,
        extensions=list(current.extensions),
    )
    copy = copy.public_key(current.public_key()).serial_number(1)
    copy = copy.not_valid_before(current.not_valid_before_utc)
    copy = copy.not_valid_after(datetime.now(UTC) + timedelta(seconds=60))
    ca_key = load_pem_private_key(ns.secret("shop-ca")["tls.key"].encode(), None)
    tls["tls.crt"] = copy.sign(ca_key, SHA256()).public_bytes(Encoding.PEM).decode()
    ns.apply(secret("expiring", **tls))
    restart_with("expiring")
    ns.wait(SHOP, "InvalidSecret", "expired")
    restart_with(None)
    ns.ready(CART)


@pytest.mark.parametrize("may_list", [False, True])
def test_an_operator_that_may_not_watch_secrets_still_notices_a_change(ns, plane, may_list):
    def notices():
        return (FOLDER / "logs/operator.txt").read_text().count("may not watch Secrets")

    before = notices()
    plane.grant("--set=watchSecrets=false")
    if may_list:
        # The watch is refused after the list, as when a running operator loses the permission.
        account = f"--serviceaccount={ns.name}:callboard-operator"
        ns.kubectl("create", "clusterrole", "lister", "--verb=list", "--resource=secrets")
        ns.kubectl("create", "clusterrolebinding", "lister", "--clusterrole=lister", account)
    plane.start_operator()
    eventually(lambda: notices() > before)
    idle(ns.name, renewals=1)
    ns.apply(secret("keys", **KEYS | {"adminKey": "short"}))
    ns.wait(SHOP, "InvalidSecret", "adminKey")
    ns.apply(secret("keys", **KEYS | {"adminKey": "b" * 32}))
    ns.ready(SHOP)


def test_a_node_that_stops_answering_is_noticed_without_an_event_in_kubernetes(ns, plane):
    plane.processes["shop-0"].kill()
    ns.wait(SHOP, "NodesUnreachable")
    ns.wait(CART, "NodesUnreachable")
