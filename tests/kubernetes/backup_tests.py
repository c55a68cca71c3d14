"""One system is backed up to S3, loses its volume, moves to PostgreSQL, and is copied."""

from datetime import UTC, datetime

import pytest
import yaml

from callers import Http, Load
from kube import FOLDER, MACHINE, CommandError, eventually, host, idle, secret, system
from processes import ROOT, request
from relays import BucketRelay
from s3 import BUCKET, CREDENTIALS, S3Server

SHOP, CART, COPY = "actorsystem/shop", "actorhost/cart", "actorsystem/copy"
HELD = {"credentialsSecretRef": "database", "holdMove": True}
OLD_KEY, NEW_KEY = "old:" + "01" * 32, "new:" + "02" * 32


class PodRelay(BucketRelay):
    """A relay to the S3 server that Pods can reach."""

    def server_bind(self):
        self.server_address = (MACHINE, 0)
        super().server_bind()

    def url(self, prefix):
        return f"s3://{BUCKET}/{prefix}?endpoint=http://{MACHINE}:{self.server_address[1]}"


@pytest.fixture(scope="module")
def s3(ns):
    with S3Server(FOLDER / f"{ns.name}-s3") as server, PodRelay(server.address) as relay:
        yield relay


def location(s3, prefix, **more):
    return {"url": s3.url(prefix), "credentialsSecretRef": "bucket", **more}


def with_keys():
    """Returns the manual's fields for encryption on SQLite."""
    section = (ROOT / "docs/kubernetes/backups.md").read_text().split("# Encryption")[1]
    return yaml.safe_load(section.split("```")[1].removeprefix("yaml"))["spec"]


def add(ns, amount):
    return Http(ns).call("Counter", "savings", "add", amount)


def assert_copy_has(ns, total):
    state = ns.cli("state", "get", "Counter/savings", "-q", pod="copy-0")
    assert "".join(state.split()) == f'{{"total":{total}}}'


def delete_copy(ns):
    ns.kubectl("delete", COPY)
    ns.kubectl("delete", "pvc", "-lcallboard.io/actor-system=copy")


def wait_for_phase(ns, *phases):
    def move():
        found = ns.status(SHOP).get("move", {})
        return found.get("phase") in phases and found

    return eventually(move, lambda: ns.status(SHOP))


def restart_operator(ns):
    ns.delete("pod", ns.leading_operator())


def test_a_backup_starts_only_when_its_credentials_exist(ns, s3):
    ns.kubectl("create", "serviceaccount", "nodes")
    ns.apply(system(serviceAccountName="nodes"), host())
    ns.ready(SHOP, CART)
    assert ns.get("pod/shop-0")["spec"]["serviceAccountName"] == "nodes"
    assert not ns.condition(SHOP, "BackedUp")
    old = ns.nodes()
    ns.patch(SHOP, backup=location(s3, "shop", retention="1d12h", waitForUpload=True))
    ns.wait(SHOP, "SecretNotFound", "spec.backup.credentialsSecretRef")
    assert ns.wait(SHOP, "NotApplied", kind="BackedUp")["status"] == "Unknown"
    assert add(ns, 42) == 42
    assert ns.nodes() == old
    ns.apply(secret("bucket", **CREDENTIALS | {"AWS_SECRET_ACCESS_KEY": "mistyped"}))
    assert ns.wait(SHOP, "BackupFailing", kind="BackedUp")["status"] == "False"
    # Each retry of the node has another error text, which must not keep the operator busy.
    idle(ns.name, renewals=2)
    ns.apply(secret("bucket", **CREDENTIALS))
    ns.follow_manual("Check the backup", page="backups")
    ns.ready(SHOP, CART)


def test_a_mistyped_or_copied_manifest_stops_no_node(ns, s3):
    old = ns.nodes()
    backup = ns.get(SHOP)["spec"]["backup"]
    ns.patch(SHOP, backup={"url": backup["url"] + "&regoin=x"})
    ns.wait(SHOP, "InvalidSpec", "regoin")
    ns.patch(SHOP, backup=backup | {"schedule": "0 25 * * *"})
    ns.wait(SHOP, "InvalidSpec", "backup.schedule")
    ns.patch(SHOP, backup={"schedule": None})
    ns.apply(system("copy", backup=location(s3, "shop/")))
    ns.wait(COPY, "BackupUrlInUse", f"{ns.name}/shop")
    assert not ns.get("statefulset/copy")
    delete_copy(ns)
    ns.ready(SHOP)
    assert ns.nodes() == old


def test_a_lost_volume_is_restored_and_the_same_hosts_and_keys_work(ns, s3):
    cluster = ns.status(SHOP)["clusterId"]
    before = ns.hosts(), ns.secret("shop-client")
    # Each call adds a segment. Only a restore reads a segment other than the last.
    assert [add(ns, amount) for amount in [1, 1, 1, -2]] == [43, 44, 45, 43]
    with s3.holding(f"GET /{BUCKET}/shop/log/{0:09}/{3:012}".encode()):
        ns.follow_manual("Lost volumes", page="backups")
        ns.wait(SHOP, "Restoring")
        assert ns.condition(SHOP, "BackedUp")["status"] == "Unknown"
        pod = ns.get("pod/shop-0")
        probe = pod["spec"]["containers"][0]["livenessProbe"]["httpGet"]
        assert request(f"http://{pod['status']['podIP']}:{probe['port']}{probe['path']}")[0] == 200
    ns.ready(SHOP, CART)
    ns.wait(SHOP, "Continuous", kind="BackedUp")
    assert ns.status(SHOP)["clusterId"] != cluster
    assert "restored the state of 20" in ns.kubectl("events", "--for", SHOP)
    assert add(ns, 1) == 44
    assert (ns.hosts(), ns.secret("shop-client")) == before


def test_three_nodes_on_a_database_start_from_an_earlier_time(ns, s3, postgres):
    # A backup resolves time only to its uploads, so another one lies on each side of this time.
    Http(ns).call("Counter", "other", "add", 1)
    earlier = datetime.now(UTC).isoformat()
    Http(ns).call("Counter", "other", "add", 1)
    assert add(ns, 1) == 45
    source = location(s3, "mistyped", at=earlier)
    store = {"credentialsSecretRef": "database"}
    ns.apply(postgres.create("earlier"), system("copy", statestore=store, restoreFrom=source))
    ns.wait(COPY, "Crashing", "mistyped")
    ns.patch(COPY, restoreFrom=location(s3, "shop"))
    ns.ready(COPY)
    assert ns.status(COPY)["lossesTolerated"] == 1
    assert_copy_has(ns, 44)
    assert add(ns, 0) == 45
    delete_copy(ns)


def test_a_move_that_fails_or_is_abandoned_disturbs_no_call(ns, postgres):
    old = ns.nodes()
    with Load(ns, callers=4):
        # The Secret still names the database of the copy.
        ns.patch(SHOP, statestore=HELD, replicas=3)
        ns.wait(SHOP, "MoveFailed", "empty")
        ns.apply(postgres.secret("shop"))
        ns.wait(SHOP, "MoveFailed", "password")
        # Only a retry can notice this.
        postgres.create("shop")
        assert wait_for_phase(ns, "Holding")["rowsVerified"] > 0
        ns.delete("secret/shop-node")
        restart_operator(ns)
        ns.follow_manual("Abandon the move", page="moving")
    assert "move" not in ns.status(SHOP)
    assert "MoveAbandoned" in ns.kubectl("events", "--for", SHOP)
    assert ns.nodes() == old


def test_an_actor_system_that_is_applied_again_with_a_database_stays_on_its_data(ns):
    spec = ns.get(SHOP)["spec"]
    ns.kubectl("delete", SHOP)
    eventually(lambda: not ns.nodes() and not ns.get("secret/shop-node"))
    ns.apply(secret("store-keys", keys=OLD_KEY), system(**spec, **with_keys(), statestore=HELD))
    wait_for_phase(ns, "Holding")
    assert list(ns.nodes()) == ["shop-0"]
    assert add(ns, 1) == 46


def test_a_move_waits_for_keys_with_which_the_node_can_restart(ns, postgres):
    ns.apply(postgres.secret("shop", encryptionKeys="02" * 32))
    ns.wait(SHOP, "InvalidSecret", "NAME:KEY")
    ns.patch(SHOP, statestore={"holdMove": None})
    ns.apply(postgres.secret("shop", encryptionKeys=NEW_KEY))
    ns.wait(SHOP, "InvalidSecret", '"old"')
    assert "sqlite:" in ns.cli("store", "status")
    ns.patch(SHOP, statestore=HELD)
    ns.wait(SHOP, "InvalidSecret")
    ns.apply(postgres.secret("shop", encryptionKeys=f"{NEW_KEY}\n{OLD_KEY}"))
    ns.wait(SHOP, "MovingStore", "holdMove")


def test_a_move_survives_restarts_and_ends_with_three_nodes(ns):
    before = ns.status(SHOP)
    ns.delete("pod/shop-0")
    eventually(lambda: wait_for_phase(ns, "Holding")["id"] != before["move"]["id"])
    with Load(ns, callers=4, plain_http=False):
        ns.follow_manual("Choose the time of the switch", page="moving")
        wait_for_phase(ns, "Switching", "Restarting")
        restart_operator(ns)
        ns.ready(SHOP, CART)
    status = ns.status(SHOP)
    assert (status["store"], status["lossesTolerated"]) == ("Database", 1)
    assert status["clusterId"] == before["clusterId"]
    assert "move" not in status
    ns.follow_manual("Delete the old store", page="moving")
    ns.kubectl("exec", "shop-0", "--", "test", "!", "-e", "/data/node/store.db")
    assert add(ns, 0) == 46
    with pytest.raises(CommandError, match="cannot be removed"):
        ns.patch(SHOP, statestore=None)
    ns.patch(SHOP, statestore={"type": "SQLite"})
    ns.wait(SHOP, "InvalidSpec", "has its data in a database")
    ns.patch(SHOP, statestore={"type": None})
    ns.ready(SHOP)


def test_the_condition_follows_the_scheduled_backups_of_the_leader(ns, s3):
    ns.patch(SHOP, backup={"schedule": "* * * * *"})
    ns.ready(SHOP)
    ns.wait(SHOP, "Scheduled", kind="BackedUp")
    s3.fault = "full"
    ns.wait(SHOP, "BackupFailing", kind="BackedUp")
    ns.ready(SHOP)
    s3.fault = None
    ns.wait(SHOP, "Scheduled", kind="BackedUp")
    ns.kubectl("delete", SHOP, CART)


def test_a_copy_that_loses_its_volume_does_not_return_to_its_source(ns, s3):
    ns.apply(secret("store-keys", keys=f"{NEW_KEY}\n{OLD_KEY}"))
    ns.apply(system("copy", restoreFrom=location(s3, "shop"), **with_keys()))
    ns.ready(COPY)
    assert_copy_has(ns, 46)
    ns.delete("pvc/data-copy-0", "pod/copy-0")
    ns.wait(COPY, "VolumeLost")
    delete_copy(ns)


def test_the_backup_of_a_database_is_explained_and_wins_over_restore_from(ns, s3, postgres):
    spec = {"backup": location(s3, "shop"), "restoreFrom": location(s3, "other"), **with_keys()}
    ns.apply(system("copy", **spec))
    ns.wait(COPY, "VolumeLost", "apply it again with statestore")
    delete_copy(ns)
    store = {"credentialsSecretRef": "database"}
    ns.apply(postgres.create("third"), system("copy", **spec, statestore=store, replicas=1))
    ns.ready(COPY)
    assert_copy_has(ns, 46)
    assert "RestoreFromIgnored" in ns.kubectl("events", "--for", COPY)
