"""The manual page, and both ways to install an operator that manages all namespaces."""

import os
import re
import sys

import pytest
import yaml

from kube import CHART, IMAGE, MACHINE, TIMEOUT, CommandError, Namespace, eventually, run
from processes import ROOT, request

PAGE = ROOT / "docs/kubernetes.md"
OPENSHIFT_API = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: constraints.security.openshift.io}
spec:
  group: security.openshift.io
  scope: Cluster
  names: {kind: Constraint, plural: constraints}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
"""


@pytest.fixture(scope="module")
def ns():
    return Namespace("default")


def test_the_commands_of_the_manual_work(ns, postgres):
    postgres.create("shop", "secret")
    url = f"postgres://shop:secret@{MACHINE}:{postgres.port}/shop"
    env = os.environ | {"REGISTRY": "local.test", "DATABASE_URL": url}
    script = run(sys.executable, ROOT / "tests/scripts/readme_story.py", PAGE, "kubernetes")
    print(run("bash", stdin=f"{{\n{script}\n}}", env=env, cwd=ROOT, timeout=3 * TIMEOUT))
    assert len(ns.get("pvc")) == 3
    assert ns.get("crd/actorsystems.callboard.io"), "uninstalling must not delete users' resources"


def test_another_release_adopts_the_definitions_that_were_kept(ns):
    before = ns.uids("crds")
    blocks = re.findall(
        r"```sh\n(.*?)```", (PAGE.with_suffix("") / "operator.md").read_text(), re.S
    )
    [command] = [it for it in blocks if "--take-ownership" in it]
    run("bash", "-ec", command, env=os.environ | {"REGISTRY": "local.test"}, cwd=ROOT)
    run("helm", "uninstall", "callboard", "--namespace=platform", "--wait")
    assert ns.uids("crds") == before


def test_the_manifests_of_the_manual_are_valid(ns):
    text = "".join(page.read_text() for page in (ROOT / "docs/kubernetes").glob("*.md"))
    blocks = re.findall(r"```yaml\n(apiVersion: callboard.*?)```", text, re.DOTALL)
    assert len(blocks) > 5
    ns.kubectl("apply", "--dry-run=server", "-f", "-", stdin="---\n".join(blocks))


def test_the_manifest_file_installs_the_same_operator(ns):
    run(ROOT / "operator/gen.sh", "manifest", "--check")
    run("kubectl", "delete", "-f", CHART / "files/crds.yaml")
    manifest = (
        (ROOT / "operator/install.yaml").read_text().replace("callboard:0.3.0", f"{IMAGE}:0.3.0")
    )
    run("kubectl", "apply", "-f", "-", stdin=manifest)
    run("kubectl", "wait", "--for=condition=Established", "-f", CHART / "files/crds.yaml")
    ns.apply("{apiVersion: callboard.io/v1, kind: ActorSystem, metadata: {name: callboard}}")
    ns.ready("actorsystem/callboard")
    assert re.search(r"callboard +True +UpToDate +1 +callboard-0", ns.kubectl("get", "callboard"))
    operator = Namespace("callboard-system")
    address = operator.status(f"pod/{operator.leading_operator()}")["podIP"]
    metrics = request(f"http://{address}:7075/metrics")[1].decode()
    for name in re.findall(r"callboard_\w+", (CHART / "files/operator-alerts.yaml").read_text()):
        assert re.search(rf"^{name}\S* 1$", metrics, re.MULTILINE)


def test_the_optional_objects_select_the_nodes(ns, tmp_path):
    options = "--set=serviceMonitor.enabled=true,alerts.enabled=true,networkPolicy.enabled=true"
    with pytest.raises(CommandError, match=r"set networkPolicy\.namespaces"):
        run("helm", "template", CHART, options)
    text = run("helm", "template", CHART, options, "--set=namespaces={default},crds.install=false")
    objects = {it["kind"]: it for it in yaml.safe_load_all(text) if it}
    assert "ClusterRole" not in objects
    ns.apply(objects["NetworkPolicy"], objects["Service"])
    labels = objects["NetworkPolicy"]["spec"]["podSelector"]["matchLabels"]
    assert "callboard-0" in ns.uids("pods", "-l", ",".join(map("=".join, labels.items())))
    monitor = objects["ServiceMonitor"]["spec"]
    services = ns.get("services", "-l", monitor["selector"]["matchExpressions"][0]["key"])
    assert [it["metadata"]["name"] for it in services] == ["callboard-nodes", "callboard-operator"]
    ports = {it["name"]: it["port"] for it in services[0]["spec"]["ports"]}
    url = (
        f"http://callboard-nodes.default.svc.cluster.local:{ports[monitor['endpoints'][0]['port']]}"
    )
    assert b"callboard_" in request(f"{url}/metrics")[1]
    (tmp_path / "rules.yaml").write_text(yaml.safe_dump(objects["PrometheusRule"]["spec"]))
    assert "SUCCESS" in run("promtool", "check", "rules", tmp_path / "rules.yaml")


def test_no_pod_names_a_user_where_the_api_of_openshift_exists(ns):
    def users(namespace, name):
        context = namespace.get(name)["spec"]["template"]["spec"]["securityContext"]
        return context.keys() & {"runAsUser", "runAsGroup", "fsGroup"}

    operator = Namespace("callboard-system")
    assert not users(operator, "deployment/callboard-operator")
    assert users(ns, "statefulset/callboard")
    ns.apply(OPENSHIFT_API)
    ns.kubectl("wait", "--for=condition=Established", "crd/constraints.security.openshift.io")
    operator.kubectl("delete", "pods", "--all")
    eventually(lambda: not users(ns, "statefulset/callboard"))
    run("kubectl", "delete", "--wait=false", "-f", ROOT / "operator/install.yaml")
