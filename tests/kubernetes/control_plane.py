"""Runs etcd, the API server, Kubernetes' controllers and the operator as an ordinary user.

There is no kubelet. A test starts the program of a Pod as a local process instead.
"""

import contextlib
import json
import os
import random
import secrets
import shutil
import subprocess
from pathlib import Path

from kube import CHART, FOLDER, CommandError, eventually, run
from processes import TARGET, kill_tree

# The nodes' ports are fixed, so each run has a loopback address of its own.
ADDRESS = "127." + ".".join(str(random.randrange(2, 255)) for _ in range(3))
CONTROLLERS = "deployment,replicaset,statefulset,garbagecollector"


def succeeds(*command):
    with contextlib.suppress(CommandError):
        return run(*command) or True


class ControlPlane(contextlib.ExitStack):
    def __init__(self, ns):
        super().__init__()
        self.ns = ns
        self.processes = {}
        (FOLDER / "logs").mkdir()

    def start(self, name, *command, env=None):
        """Starts a program, in place of an earlier one of this name."""
        if name in self.processes:
            kill_tree(self.processes[name])
        with (FOLDER / f"logs/{name}.txt").open("a") as log:
            process = subprocess.Popen(
                command, env=os.environ | (env or {}), cwd=FOLDER, stdout=log, stderr=log
            )
        self.processes[name] = process
        self.callback(kill_tree, process)

    def add_user(self, file, name, group):
        token = secrets.token_hex()
        with (FOLDER / "tokens.csv").open("a") as tokens:
            print(token, name, name, group, sep=",", file=tokens)
        cluster = {"server": f"https://{ADDRESS}:6443", "certificate-authority": "apiserver.crt"}
        context = {"cluster": "test", "user": "test", "namespace": self.ns.name}
        config = {"apiVersion": "v1", "kind": "Config", "current-context": "test"}
        for key, value in {
            "cluster": cluster,
            "context": context,
            "user": {"token": token},
        }.items():
            config[f"{key}s"] = [{"name": "test", key: value}]
        (FOLDER / file).write_text(json.dumps(config))

    def start_kubernetes(self):
        self.add_user("admin.conf", "admin", "system:masters")
        account = f"system:serviceaccount:{self.ns.name}:callboard-operator"
        self.add_user("operator.conf", account, "system:serviceaccounts")
        rule = {"level": "Metadata", "users": [account], "omitStages": ["RequestReceived"]}
        policy = {"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "rules": [rule]}
        (FOLDER / "audit.json").write_text(json.dumps(policy))
        etcd = f"http://{ADDRESS}:2379"
        command = f"""etcd --data-dir=etcd --listen-client-urls={etcd}
            --advertise-client-urls={etcd} --listen-peer-urls=http://{ADDRESS}:2380"""
        self.start("etcd", *command.split())
        # The server creates its certificate and key. That key also serves for service accounts.
        command = f"""kube-apiserver --etcd-servers={etcd} --cert-dir=. --bind-address={ADDRESS}
            --advertise-address={ADDRESS} --endpoint-reconciler-type=none
            --service-cluster-ip-range=10.96.0.0/24 --service-account-issuer=test
            --service-account-key-file=apiserver.key
            --service-account-signing-key-file=apiserver.key
            --token-auth-file=tokens.csv --authorization-mode=RBAC
            --enable-admission-plugins=OwnerReferencesPermissionEnforcement
            --disable-admission-plugins=ServiceAccount
            --audit-policy-file=audit.json --audit-log-path=logs/audit.log"""
        self.start("apiserver", *command.split())
        eventually(lambda: succeeds("kubectl", "get", "--raw", "/readyz"))
        self.ns.create()
        self.grant()
        self.ns.kubectl("wait", "--for=condition=Established", "crd", "--all")
        command = f"""kube-controller-manager --kubeconfig=admin.conf --leader-elect=false
            --secure-port=0 --controllers={CONTROLLERS}"""
        self.start("controllers", *command.split())

    def grant(self, *values):
        """Installs the definitions, and gives the operator exactly the chart's permissions."""
        options = ["--show-only=templates/rbac.yaml", "--show-only=templates/crds.yaml", *values]
        self.ns.apply(run("helm", "template", CHART, "--namespace", self.ns.name, *options))

    def start_operator(self):
        """nss_wrapper resolves the name of the Service `shop`."""
        (FOLDER / "hosts").write_text(f"{ADDRESS} shop.{self.ns.name}.svc.cluster.local\n")
        env = {
            "KUBECONFIG": FOLDER / "operator.conf",
            "LD_PRELOAD": Path(shutil.which("etcd")).parents[1] / "lib/libnss_wrapper.so",
            "NSS_WRAPPER_HOSTS": FOLDER / "hosts",
        }
        program = os.environ.get("CALLBOARD_OPERATOR", TARGET / "debug/callboard-operator")
        self.start("operator", program, "--admin-port=0", "--identity=test", env=env)

    def start_pod(self, name, *command):
        """Runs a command with the variables and the Secrets of a Pod's container."""
        spec = self.ns.get("pod", name)["spec"]
        [container] = spec["containers"]
        replacements = {"$(POD_NAME)": name, "0.0.0.0": ADDRESS}
        replacements[f"//shop.{self.ns.name}.svc.cluster.local"] = f"//{ADDRESS}"
        volumes = {it["name"]: it for it in spec["volumes"]}
        folders = {it["mountPath"]: it["name"] for it in container["volumeMounts"]}
        for volume in folders.values():
            folder = FOLDER / name / volume
            folder.mkdir(mode=0o700, parents=True, exist_ok=True)
            source = volumes[volume].get("secret")
            for key, value in self.ns.secret(source["secretName"]).items() if source else []:
                (folder / key).touch(mode=0o600)
                (folder / key).write_text(value)

        def value(variable):
            if key := variable.get("valueFrom", {}).get("secretKeyRef"):
                return self.ns.secret(key["name"])[key["key"]]
            # The only other source is the Pod's name.
            text = variable.get("value", name)
            for old, new in replacements.items():
                text = text.replace(old, new)
            directory, _, file = text.rpartition("/")
            return FOLDER / name / folders[directory] / file if directory in folders else text

        self.start(name, *command, env={it["name"]: value(it) for it in container["env"]})
        running = {"name": container["name"], "state": {"running": {}}}
        self.patch_pod(name, phase="Running", podIP=ADDRESS, containerStatuses=[running])

    def set_ready(self, pod):
        self.patch_pod(pod, conditions=[{"type": "Ready", "status": "True"}])

    def patch_pod(self, name, **status):
        patch = json.dumps({"status": status})
        self.ns.kubectl("patch", "pod", name, "--subresource=status", "--patch", patch)
