"""Drives the test cluster with kubectl and helm, as a platform engineer does."""

import base64
import json
import os
import subprocess
import time
from pathlib import Path

from processes import ROOT

CHART = ROOT / "operator/chart"
FOLDER = Path(os.environ["KUBERNETES_FOLDER"])
MACHINE = "10.244.0.1"
IMAGE = "local.test/callboard"
TIMEOUT = int(os.environ.get("KUBERNETES_TIMEOUT", 400))


class CommandError(Exception):
    pass


def run(*command, stdin="", timeout=TIMEOUT, **options):
    result = subprocess.run(
        list(map(str, command)),
        input=stdin,
        capture_output=True,
        text=True,
        timeout=timeout,
        **options,
    )
    if result.returncode:
        raise CommandError(f"{command[:6]}: {result.stdout}{result.stderr}")
    return result.stdout


def eventually(condition, describe=lambda: "the condition did not become true"):
    deadline = time.monotonic() + TIMEOUT
    pause = 0.05
    while not (value := condition()):
        assert time.monotonic() < deadline, describe()
        time.sleep(pause)
        pause = min(2 * pause, 0.7)
    return value


def resource(kind, name, **spec):
    return {"apiVersion": "callboard.io/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}


def system(name="shop", **spec):
    return resource("ActorSystem", name, **spec)


def host(name="cart", behaviour="good", container=None, **spec):
    defaults = {"image": "local.test/shop:1", "env": [{"name": "BEHAVIOUR", "value": behaviour}]}
    # The machine has two cores, which the default requests would use up.
    defaults["resources"] = {"requests": {"cpu": "50m"}}
    return resource(
        "ActorHost", name, **{"actorSystem": "shop", "host": defaults | (container or {})} | spec
    )


def secret(name, **values):
    data = {key: base64.b64encode(value.encode()).decode() for key, value in values.items()}
    return {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "data": data}


def audit_log(operator_namespace):
    """Returns the operator's requests to the API server."""
    user = f"system:serviceaccount:{operator_namespace}:callboard-operator"
    lines = (FOLDER / "logs/audit.log").read_text().split("\n")[:-1]
    requests = [json.loads(line) for line in lines if user in line]
    # A request for API discovery names no object.
    return [it for it in requests if "objectRef" in it]


def idle(operator_namespace, renewals):
    """Waits until the operator has only watched for this many renewals of its Lease, 4 s each."""

    def latest():
        requests = [it for it in audit_log(operator_namespace) if it["verb"] != "watch"]
        updates = [index for index, it in enumerate(requests) if it["verb"] == "update"]
        start = updates[-renewals - 1] if len(updates) > renewals else 0
        return [it["requestURI"] for it in requests[start:] if "/leases" not in it["requestURI"]]

    eventually(lambda: not latest(), latest)


class Namespace:
    def __init__(self, name):
        self.name = name

    def create(self, standard="restricted"):
        run("kubectl", "create", "namespace", self.name)
        label = f"pod-security.kubernetes.io/enforce={standard}"
        run("kubectl", "label", "namespace", self.name, label)
        return self

    def kubectl(self, *arguments, **options):
        return run("kubectl", "--namespace", self.name, *arguments, **options)

    def install_operator(self, *values):
        """Installs or upgrades an operator that has only Roles in this namespace."""
        defaults = [
            f"image.repository={IMAGE}",
            f"namespaces={{{self.name}}}",
            "crds.install=false",
        ]
        values = [f"--set={value}" for value in [*defaults, *values]]
        run("helm", "upgrade", "--install", "callboard", CHART, "-n", self.name, "--wait", *values)

    def apply(self, *objects):
        text = "\n---\n".join(it if isinstance(it, str) else json.dumps(it) for it in objects)
        self.kubectl("apply", "--warnings-as-errors", "-f", "-", stdin=f"---\n{text}")

    def patch(self, name, **spec):
        self.kubectl("patch", name, "--type=merge", "--patch", json.dumps({"spec": spec}))

    def get(self, *arguments):
        found = json.loads(self.kubectl("get", *arguments, "--ignore-not-found", "-ojson") or "{}")
        return found.get("items", found)

    def delete(self, *arguments):
        """Deletes objects that a controller creates again. kubectl may wait for the new ones."""

        def current():
            found = self.get(*arguments)
            items = found if isinstance(found, list) else [found]
            return {it["metadata"]["uid"] for it in items if it}

        old = current()
        self.kubectl("delete", "--wait=false", *arguments)
        eventually(lambda: not old & current())

    def uids(self, *arguments):
        return {it["metadata"]["name"]: it["metadata"]["uid"] for it in self.get(*arguments)}

    def nodes(self, name="shop"):
        return self.uids(
            "pods", f"-lcallboard.io/actor-system={name},app.kubernetes.io/component=node"
        )

    def hosts(self, name="cart"):
        return self.uids("pods", f"-lcallboard.io/actor-host={name}")

    def secret(self, name):
        data = self.get("secret", name).get("data", {})
        return {key: base64.b64decode(value).decode() for key, value in data.items()}

    def status(self, name):
        return self.get(name).get("status", {})

    def condition(self, name, kind="Ready"):
        """Returns a condition, if it describes the current spec."""
        found = self.get(name)
        for condition in found.get("status", {}).get("conditions", []):
            is_current = condition["observedGeneration"] == found["metadata"]["generation"]
            if is_current and condition["type"] == kind:
                return condition
        return {}

    def wait(self, name, reason, text="", kind="Ready"):
        def matches():
            condition = self.condition(name, kind)
            return condition.get("reason") == reason and text in condition["message"] and condition

        return eventually(matches, lambda: f"{name} has {self.condition(name, kind)}")

    def ready(self, *names):
        for name in names:
            self.wait(name, "UpToDate")

    def replaced(self, old, name="shop"):
        """Waits until all these nodes have restarted."""
        eventually(lambda: not set(old.values()) & set(self.nodes(name).values()))
        self.ready(f"actorsystem/{name}")

    def cli(self, *arguments, pod="shop-0"):
        return self.kubectl("exec", pod, "--", "callboard", *arguments)

    def follow_manual(self, *headings: str, name: str = "shop", page: str = "nodes") -> None:
        """Runs the commands under these headings of a page in docs/kubernetes."""
        text = (ROOT / f"docs/kubernetes/{page}.md").read_text()
        for heading in headings:
            commands = text.split(f"# {heading}\n")[1].split("```sh")[1].split("```")[0]
            commands = commands.replace("shop", name).replace(
                "kubectl ", f"kubectl -n {self.name} "
            )
            folder = FOLDER / self.name
            folder.mkdir(exist_ok=True)
            run("bash", "-ec", commands, cwd=folder)

    def leading_operator(self):
        return self.get("lease/callboard-operator")["spec"].get("holderIdentity")

    def process(self, pod):
        """Returns the id of a Pod's program on this machine."""
        container = self.get("pod", pod)["status"]["containerStatuses"][0]["containerID"]
        for path in Path("/proc").glob("[0-9]*/cgroup"):
            try:
                if container.split("//")[1] in path.read_text():
                    return int(path.parent.name)
            except OSError:
                continue
        raise AssertionError(f"{pod} has no process")

    def diagnostics(self):
        commands = ["get callboard,pods -o wide"]
        commands += [
            f"logs {pod} --all-containers --tail 25" for pod in list(self.uids("pods"))[:12]
        ]
        script = "\n".join(
            f"echo '$ {it}'; kubectl -n {self.name} {it} 2>&1 || true" for it in commands
        )
        return run("bash", "-c", script)
