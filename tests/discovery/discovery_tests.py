"""Tests that nodes find each other on a LAN."""

import select
import socket
import subprocess
from functools import partial

import pytest
from network import OBSERVER, SECRET, TIMEOUT, Database, Network, Node, until

BROADCAST = "10.9.0.255"
ALONE = {"cluster.bootstrap_expect": "1"}
OTHER_SECRET = {"cluster.secret": "the secret of the second cluster"}


def until_cluster(nodes: list[Node], hosts: list[str] | None = None) -> None:
    """Waits until exactly these nodes are up, and advertise `hosts` or else their LAN addresses."""
    expected = sorted(hosts or (node.machine.address for node in nodes))

    def is_complete(node: Node) -> bool:
        status = node.status()
        up = [member for member in status["nodes"] if member["state"] == "up"]
        advertised = [
            sorted(it[key].split(":")[0] for it in up) for key in ("address", "peerAddress")
        ]
        return bool(status["leaseHeld"]) and advertised == [expected, expected]

    for node in nodes:
        until(partial(is_complete, node), node.status)


def udp_socket(network: Network, address: tuple[str, int]) -> socket.socket:
    """Opens a socket in the test's namespace."""
    opened = network.stack.enter_context(socket.socket(type=socket.SOCK_DGRAM))
    opened.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
    opened.settimeout(TIMEOUT)
    opened.bind(address)
    return opened


def has_packet(opened: socket.socket) -> bool:
    """Returns true if a packet is waiting."""
    return bool(select.select([opened], [], [], 0)[0])


def a_lan_is_shared_by_two_clusters_with_different_secrets(
    network: Network, database: Database
) -> None:
    one, two = network.machine(1), network.machine(2)
    first = [network.node(machine, f"a{at}") for at, machine in enumerate([one, one, two])]
    other = OTHER_SECRET | {"store.url": database.create(), "cluster.bootstrap_expect": "2"}
    second = [network.node(machine, f"b{at}", other) for at, machine in enumerate([one, two])]
    until_cluster(first)
    until_cluster(second)
    until(lambda: first[0].ignored("unauthenticated"), first[0].log.read_text)
    assert first[0].ignored("replayed") == 0


@pytest.mark.parametrize("peers", ["UDP:7100", "udp:239.1.2.3:7100", "udp:10.9.0.255"])
def a_node_with_several_networks_advertises_the_one_with_its_peers(
    network: Network, peers: str
) -> None:
    machines = [network.machine(1), network.machine(2)]
    for machine in machines:
        # This network sorts first and has the default route, but leads nowhere.
        machine.ip("link add docker0 up type veth peer name unused", "link set unused up")
        machine.ip("address add 10.1.0.1/24 dev docker0", "route add default dev docker0")
    settings = {"cluster.peers": peers, "cluster.bootstrap_expect": "2"}
    nodes = [network.node(machine, machine.address, settings) for machine in machines]
    until_cluster(nodes)
    for node in nodes:
        node.kill()
    # The first node to restart finds no peer.
    for at, machine in enumerate(machines):
        nodes[at] = network.node(machine, machine.address, settings)
        assert nodes[at].ready
    until_cluster(nodes)


def a_node_that_only_joins_may_start_before_the_founder(network: Network) -> None:
    early = network.node(network.machine(1), "early", {"cluster.bootstrap_expect": "0"})
    until(lambda: "no cluster has admitted" in early.log.read_text(), early.log.read_text)
    until_cluster(
        [early, network.node(network.machine(2), "founder", {"cluster.bootstrap_expect": "2"})]
    )


def a_node_joins_during_a_rotation_with_either_secret(network: Network) -> None:
    joins = {"cluster.bootstrap_expect": "0"}
    rotating = OTHER_SECRET | joins | {"cluster.previous_secret": SECRET}
    old = network.node(network.machine(1), "old", ALONE)
    both = network.node(network.machine(2), "both", rotating)
    until_cluster([old, both])
    peer = both.ready["peerAddress"].replace("0.0.0.0", both.machine.address)
    until(
        lambda: peer in old.log.read_text().rpartition("peer addresses changed")[2],
        old.log.read_text,
    )
    assert network.node(network.machine(3), "new", OTHER_SECRET | joins).ready["nodeId"] == 3


@pytest.mark.parametrize("peers", ["udp", "udp:239.1.2.3"])
def a_node_on_loopback_sends_nothing_to_the_lan(network: Network, peers: str) -> None:
    machine = network.machine(1)
    capture = udp_socket(network, ("0.0.0.0", 7072))
    group = socket.inet_aton("239.1.2.3") + socket.inet_aton(OBSERVER)
    capture.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, group)
    machine.ip("route add default dev eth0")
    settings = {"listen.peer": "127.0.0.1:0", "cluster.peers": peers}
    until_cluster([network.node(machine, name, settings) for name in "abc"], ["127.0.0.1"] * 3)
    assert not has_packet(capture)


def a_malformed_or_replayed_packet_is_counted_and_adds_no_peer(network: Network) -> None:
    def expect(reason: str, count: int) -> None:
        until(lambda: node.ignored(reason) == count, lambda: (reason, node.ignored(reason)))

    # The first two nodes run in the test's namespace, so that it can reuse their ports.
    machine = network.machine(1)
    capture = udp_socket(network, ("0.0.0.0", 0))
    capture.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    broadcast = (BROADCAST, capture.getsockname()[1])
    settings = ALONE | {"cluster.peers": f"udp:{broadcast[1]}"}
    node = network.node(network.switch, "node", settings)
    query, querier = capture.recvfrom(2000)
    assert node.ready
    node.kill()

    node = network.node(network.switch, "node", settings)
    assert node.ready
    same, other = udp_socket(network, querier), udp_socket(network, (OBSERVER, 0))
    for packet in (b"", query[:-1], query + b"0", bytes(len(query)), bytes(1400)):
        same.sendto(packet, broadcast)
    expect("malformed", 5)
    other.sendto(query, broadcast)
    same.sendto(query[:9] + bytes([query[9] ^ 1]) + query[10:], broadcast)
    expect("unauthenticated", 2)
    for _ in range(4):
        same.sendto(query, broadcast)
    expect("replayed", 3)
    announcement, announcer = same.recvfrom(2000)
    assert len(announcement) <= len(query)
    assert not has_packet(same)
    assert not has_packet(other)
    assert "peer addresses changed" not in node.log.read_text()
    node.kill()

    node = network.node(machine, "node", settings)
    assert node.ready
    udp_socket(network, announcer).sendto(announcement, broadcast)
    expect("replayed", 1)
    assert "peer addresses changed" not in node.log.read_text()


@pytest.mark.parametrize(
    ("peers", "cause"),
    [
        ("udp:70000", "udp:PORT"),
        ("udp,udp:7100", "keep one"),
        ("udp:10.8.0.255", "not on a connected"),
    ],
)
def an_unusable_entry_stops_the_node_with_its_cause(
    network: Network, peers: str, cause: str
) -> None:
    node = network.node(network.machine(1), "node", {"cluster.peers": peers})
    assert node.process.wait(TIMEOUT) != 0
    assert cause in node.log.read_text()


def a_restarted_node_is_reached_while_its_name_resolves_to_its_old_address(
    network: Network,
) -> None:
    names = ["shop-1", "shop-2", "shop-3"]
    hosts = network.directory / "hosts"
    hosts.write_text("".join(f"10.9.0.{at} {name}\n" for at, name in enumerate(names, 1)))

    def start(number: int, name: str) -> Node:
        machine = network.machine(number)
        subprocess.run([*machine.enter, "mount", "--bind", str(hosts), "/etc/hosts"], check=True)
        advertised = {"listen.advertise": f"{name}:7070", "listen.advertise_peer": f"{name}:7072"}
        return network.node(machine, name, advertised | {"listen.peer": "0.0.0.0:7072"})

    nodes = [start(at, name) for at, name in enumerate(names, 1)]
    until_cluster(nodes, names)
    for at, name in enumerate(names):
        # The old address becomes a black hole.
        nodes[at].machine.ip("link set eth0 down")
        nodes[at].kill()
        nodes[at] = start(11 + at, name)
        until_cluster(nodes, names)
