"""Spawn's manifests, validation, and a site's own certificate and keys."""

import base64
import socket

import pytest

from callers import Http
from kube import MACHINE, CommandError, Namespace, eventually, host, resource, run, secret, system
from processes import CALLBOARD, request

# Spawn's applications run as root.
POD_SECURITY = "baseline"
SPAWN = """
apiVersion: callboard.io/v1
kind: ActorSystem
metadata: {name: shop}
spec:
  cluster: {kind: erlang, features: {nats: {enabled: true, credentialsSecretRef: nats}}}
  statestore: {type: Postgres, credentialsSecretRef: database, pool: {size: "10"}}
---
apiVersion: callboard.io/v1
kind: ActorHost
metadata:
  name: till
  annotations:
    spawn-eigr.io/actor-system: shop
    spawn-eigr.io/sidecar-http-port: "9002"
    spawn-eigr.io/sidecar-pubsub-adapter: nats
spec:
  host:
    image: local.test/shop:1
    command: [python3, /app/tests/proxy/spawn_main.py]
    sdk: python
    ports: [{name: http, containerPort: 8800}]
  autoscaler:
    min: 2
    max: 3
    averageCpuUtilizationPercentage: 80
    averageMemoryUtilizationValue: 250
"""
CRON = """
apiVersion: callboard.io/v1
kind: Activator
metadata: {name: cron}
spec:
  activator: {type: Cron, externalConnectorRef: nats}
  bindings:
    sources: [{name: often, expr: "* * * * * *"}]
    sinks: [{name: till, actor: Till, action: add, system: shop, binding: [{name: often}]}]
"""


def test_a_spawn_application_runs(ns, postgres):
    postgres.create("shop")
    ns.apply(postgres.secret("shop", encryptionKey=base64.b64encode(b"k" * 32).decode()), SPAWN)
    ns.ready("actorsystem/shop", "actorhost/till")
    eventually(
        lambda: "10.244" in ns.kubectl("get", "endpointslices", "-lkubernetes.io/service-name=till")
    )
    assert Http(ns, system="shop").call("Till", "Till", "add", 1) == 1
    assert request(f"http://till.{ns.name}.svc.cluster.local:8800") == (200, b"2")
    assert "ENCRYPTION_KEYS_FILE" in ns.kubectl("get", "pod/shop-0", "-o", "yaml")


def test_the_cluster_autoscaler_may_evict_nodes_and_spawn_hosts(ns):
    for pod in ns.get("pods", "shop-0", *ns.hosts("till")):
        local = [it["name"] for it in pod["spec"]["volumes"] if "emptyDir" in it]
        annotation = "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes"
        assert pod["metadata"]["annotations"][annotation].split(",") == local


def test_cpu_and_memory_targets_become_an_hpa_that_scales_the_actor_host(ns):
    cpu, memory = (it["resource"]["target"] for it in ns.get("hpa/till")["spec"]["metrics"])
    assert (cpu["averageUtilization"], memory["averageValue"]) == (80, "250Mi")
    # Only the HPA writes this field. It enforces its minimum even without metrics.
    eventually(lambda: ns.get("actorhost/till")["spec"]["replicas"] == 2)
    selector = ns.get("actorhost/till", "--subresource=scale")["status"]["selector"]
    assert len(ns.get("pods", "-l", selector)) == 2
    ns.patch("actorhost/till", autoscaler=None)
    eventually(lambda: not ns.get("hpa/till"))


def test_a_cron_activator_calls_its_actor(ns):
    ns.apply(CRON)
    ns.ready("activator/cron")
    eventually(lambda: int(ns.cli("--system=shop", "state", "get", "Till", "-q")) > 3)


def test_fields_without_effect_are_named(ns):
    for name, field in [
        ("actorsystem/shop", "spec.cluster.features"),
        ("actorsystem/shop", "spec.statestore.pool.size"),
        ("actorhost/till", "sidecar-pubsub-adapter"),
        ("activator/cron", "externalConnectorRef"),
    ]:
        ns.wait(name, "IgnoredFields", field, kind="FieldsSupported")


def test_unsupported_fields_are_named_and_start_nothing(ns):
    pods = ns.uids("pods")
    for manifest, field in [
        (system("a", statestore={"type": "MSSQL", "credentialsSecretRef": "database"}), "MSSQL"),
        (host("b", container={"embedded": True}), "spec.host.embedded"),
        (host("c", container={"configuration": {"accessControlList": {}}}), "accessControlList"),
        (resource("Activator", "d", activator={"type": "AMQP"}, bindings=[{"name": "x"}]), "AMQP"),
    ]:
        ns.apply(manifest)
        ns.wait(f"{manifest['kind']}/{manifest['metadata']['name']}", "UnsupportedField", field)
    assert ns.uids("pods") == pods


def test_an_object_of_another_resource_is_not_taken_over(ns):
    service = ns.get("service/shop")
    ns.apply(host("shop", replicas=0, container={"ports": [{"containerPort": 80}]}))
    ns.wait("actorhost/shop", "NameConflict", "Service shop")
    assert ns.get("service/shop") == service


def test_mistakes_are_rejected_by_kubectl(ns):
    for manifest, message in [
        (system("x", replicas=3), "need a shared database"),
        (system("x", replicas=2, statestore={}), "two nodes cannot tolerate"),
        (system("x.y"), "no dots"),
        (system("x", storage={"size": "10GB"}), "such as 500Mi"),
        (system("shop"), "cannot be removed"),
        (host(autoscaler={"min": 3, "max": 2}), "min must not be above max"),
        (host(autoscaler={"min": 0, "averageCpuUtilizationPercentage": 50}), "cannot be combined"),
        (host(autoscaler={"scaleDownAfter": "soon"}), "such as 30s"),
        (host(autoscalar={}), "autoscalar"),
        (resource("Activator", "x", actorSystem="shop"), "exactly one of"),
    ]:
        with pytest.raises(CommandError, match=message):
            ns.apply(manifest)
    ns.kubectl("delete", "callboard", "--all")


def test_a_site_brings_its_own_certificate_and_keys(ns, tmp_path):
    def certificate(*names):
        folder = tmp_path / str(len(names))
        run(
            CALLBOARD,
            "certs",
            folder,
            *(f"--host={name}.{ns.name}.svc.cluster.local" for name in names),
        )
        files = {"tls.crt": "server.pem", "tls.key": "server.key", "ca.crt": "ca.pem"}
        return secret(
            "site-tls",
            **{key: (folder / it).read_text().replace("\n", "\r\n") for key, it in files.items()},
        )

    keys = secret("site-keys", adminKey="a" * 32 + "\n", clusterSecret="c" * 32)
    ns.apply(
        certificate("own"),
        keys,
        system("own", tls={"secretRef": "site-tls"}, keysSecretRef="site-keys"),
    )
    ns.wait("actorsystem/own", "InvalidSecret", "must also be valid for *.own-nodes")
    ns.apply(certificate("own", "*.own-nodes"), host(actorSystem="own"))
    ns.ready("actorsystem/own", "actorhost/cart")
    assert Http(ns, "own", token="a" * 32).call("Counter", "a", "add", 1) == 1
    assert not ns.get("secret/own-ca", "secret/own-keys")


def test_the_proxy_reads_the_protos_that_a_spawn_application_shares(ns):
    command = ["python3", "/app/tests/proxy/spawn_main.py", "--projection"]
    container = {"command": command, "protocol": "spawn"}
    access = {"systems": ["own", "shop"]}
    ns.apply(host("stock", container=container, actorSystem="own", access=access))
    ns.ready("actorhost/stock")
    assert "StockListRows" in ns.cli("--system=shop", "types", "list", pod="own-0")
    ns.kubectl("delete", "actorhost/stock")


def test_a_stopped_node_keeps_its_data(ns):
    ns.patch("actorsystem/own", replicas=0)
    ns.ready("actorsystem/own")
    assert not ns.nodes("own")
    ns.patch("actorsystem/own", replicas=1)
    ns.ready("actorsystem/own")
    assert Http(ns, "own").call("Counter", "a", "add", 1) == 2


def test_a_volume_that_cannot_grow_is_reported_unless_reconciliation_is_paused(ns):
    nodes = ns.nodes("own")
    ns.kubectl("annotate", "actorsystem/own", "callboard.io/paused=true")
    ns.patch("actorsystem/own", storage={"size": "1.5Ti"})
    ns.wait("actorsystem/own", "Paused")
    ns.kubectl("annotate", "actorsystem/own", "callboard.io/paused-")
    ns.wait("actorsystem/own", "VolumeNotExpanded", "1.5Ti")
    [claim] = ns.get("statefulset/own")["spec"]["volumeClaimTemplates"]
    assert claim["spec"]["resources"]["requests"]["storage"] == "1536Gi"
    ns.patch("actorsystem/own", storage={"size": "10240Mi"})
    ns.ready("actorsystem/own")
    assert ns.nodes("own") == nodes


def test_the_manual_waits_for_a_restart(ns):
    old = ns.nodes("own")
    ns.follow_manual("Restart the nodes", name="own")
    assert ns.nodes("own") != old
    assert ns.status("statefulset/own")["updatedReplicas"] == 1


def test_a_copy_of_a_volume_does_not_run_beside_the_original(ns):
    ns.apply(system("copy", maintenance=True))
    ns.patch("actorsystem/own", maintenance=True)
    for name in ["own", "copy"]:
        ns.wait(f"actorsystem/{name}", "Maintenance")
    source, target = (
        f"kubectl -n {ns.name} exec {it} -- tar -C /data" for it in ["own-0", "-i copy-0"]
    )
    run("bash", "-eo", "pipefail", "-c", f"{source} -c node | {target} -x")
    for name in ["own", "copy"]:
        ns.patch(f"actorsystem/{name}", maintenance=None)
    ns.wait("actorsystem/copy", "ClusterIdInUse", f"{ns.name}/own")
    eventually(lambda: ns.get("pods", "-lcallboard.io/maintenance,callboard.io/actor-system=copy"))
    assert "clusterId" not in ns.status("actorsystem/copy")
    ns.kubectl("delete", "actorsystem/copy")
    ns.ready("actorsystem/own")


def lose_volume(ns: Namespace) -> None:
    cluster, key = ns.status("actorsystem/own")["clusterId"], ns.secret("cart-host")["keyName"]
    ns.delete("pvc/data-own-0", "pod/own-0")
    ns.wait("actorsystem/own", "VolumeLost", f"callboard.io/replace-cluster={cluster}")
    assert ns.condition("actorsystem/own", "Available")["status"] == "False"
    eventually(lambda: ns.get("pods", "-lcallboard.io/maintenance,callboard.io/actor-system=own"))
    ns.wait("actorhost/cart", "NodesUnreachable")
    assert ns.status("actorsystem/own")["clusterId"] == cluster
    assert ns.secret("cart-host")["keyName"] == key


def test_a_node_on_sqlite_that_lost_its_volume_waits_for_a_backup(ns):
    ns.follow_manual("Take a backup", name="own")
    lose_volume(ns)
    ns.follow_manual("Stop the nodes", "Restore a full backup", "Start the nodes", name="own")
    ns.ready("actorhost/cart")
    assert Http(ns, "own").call("Counter", "a", "add", 0) == 2


def test_a_node_on_sqlite_starts_empty_only_on_request(ns):
    lose_volume(ns)
    ns.follow_manual("Start empty", name="own")
    eventually(lambda: "Counter" in ns.cli("types", "list", pod="own-0"))
    assert Http(ns, "own").call("Counter", "a", "add", 0) == 0
    assert "ClusterReplaced" in ns.kubectl("events", "--for=actorsystem/own", "--types=Warning")


def test_a_reconciliation_that_hangs_ends_the_condition_ready(ns):
    with socket.create_server((MACHINE, 0)) as silent:
        rule = {"apiGroups": [""], "apiVersions": ["v1"], "resources": ["services", "configmaps"]}
        hook = {
            "admissionReviewVersions": ["v1"],
            "clientConfig": {"url": f"https://{MACHINE}:{silent.getsockname()[1]}"},
            "failurePolicy": "Ignore",
            "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": ns.name}},
            "rules": [rule | {"operations": ["CREATE", "UPDATE"]}],
            "sideEffects": "None",
        }
        ns.apply(
            {
                "apiVersion": "admissionregistration.k8s.io/v1",
                "kind": "MutatingWebhookConfiguration",
                "metadata": {"name": ns.name},
                "webhooks": [hook | {"name": f"{it}.callboard.test"} for it in "abc"],
            }
        )
        ns.delete("service/own", "service/own-nodes", "configmap/own-nodes")
        ns.wait("actorsystem/own", "Timeout")
        assert not ns.condition("actorsystem/own", "Available")
        ns.kubectl("delete", "mutatingwebhookconfiguration", ns.name)
    ns.ready("actorsystem/own")
    ns.kubectl("delete", "callboard", "--all")


def test_a_size_that_was_refused_can_be_corrected(ns):
    claims = [it["spec"]["resources"]["requests"]["storage"] for it in ns.get("pvc")]
    assert set(claims) == {"10Gi"}
    ns.kubectl("create", "quota", "storage", f"--hard=requests.storage={10 * len(claims) + 500}Gi")
    ns.apply(system("small", storage={"size": "1Ti"}))
    ns.wait("actorsystem/small", "PodsRejected", "requests.storage=1Ti")
    # The quota allows this size, but no volume is large enough.
    ns.patch("actorsystem/small", storage={"size": "200Gi"})
    ns.wait("actorsystem/small", "Unschedulable")
    ns.patch("actorsystem/small", storage={"size": "1Gi"})
    command = "kubectl delete pvc/data-small-0 pod/small-0 --wait=false"
    ns.wait("actorsystem/small", "ClaimPending", command)
    ns.delete("pvc/data-small-0", "pod/small-0")
    ns.ready("actorsystem/small")
