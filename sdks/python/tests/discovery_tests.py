"""Tests for the choice of nodes and addresses that a host connects to."""

from callboard.discovery import Discovery

CLUSTER = [(1, "a:1"), (2, "b:1"), (3, "c:1")]


def a_host_connects_to_configured_and_discovered_nodes() -> None:
    roster = Discovery(["a:1", "x:1"], True)
    assert roster.wanted() == ["a:1", "x:1"]
    assert roster.welcomed("a:1", 1, CLUSTER)
    assert sorted(roster.wanted()) == ["a:1", "b:1", "c:1", "x:1"]


def a_sidecar_host_connects_only_to_the_configured_node() -> None:
    roster = Discovery(["a:1"], False)
    roster.welcomed("a:1", 1, CLUSTER)
    roster.topology(9, CLUSTER)
    assert roster.wanted() == ["a:1"]


def a_node_has_one_session_and_its_other_addresses_are_fallbacks() -> None:
    roster = Discovery(["public:1"], True)
    roster.welcomed("public:1", 1, CLUSTER)
    assert sorted(roster.wanted()) == ["b:1", "c:1", "public:1"]
    assert not roster.welcomed("a:1", 1, CLUSTER)
    roster.closed("public:1")
    assert sorted(roster.wanted()) == ["b:1", "c:1", "public:1"]  # the last good address wins
    roster.failed("public:1")
    assert sorted(roster.wanted()) == ["a:1", "b:1", "c:1", "public:1"]
    assert roster.welcomed("a:1", 1, CLUSTER)
    assert sorted(roster.wanted()) == ["a:1", "b:1", "c:1"]


def a_node_whose_address_is_taken_over_is_reached_at_its_own_address() -> None:
    roster = Discovery(["balancer:1"], True)
    roster.welcomed("balancer:1", 2, CLUSTER)
    roster.welcomed("a:1", 1, CLUSTER)
    assert sorted(roster.wanted()) == ["a:1", "balancer:1", "c:1"]
    roster.closed("balancer:1")
    assert not roster.welcomed("balancer:1", 1, CLUSTER)
    assert sorted(roster.wanted()) == ["a:1", "b:1", "c:1"]


def a_topology_replaces_the_membership_and_stale_updates_are_ignored() -> None:
    roster = Discovery(["a:1"], True)
    roster.welcomed("a:1", 1, CLUSTER)
    roster.topology(7, [(1, "a:1"), (3, "c:2")])
    assert roster.wanted() == ["a:1", "c:2"]
    roster.topology(6, CLUSTER)
    roster.welcomed("c:2", 3, CLUSTER)
    assert roster.wanted() == ["a:1", "c:2"]
    roster.topology(8, CLUSTER)  # a working session is kept when its node changes address
    assert sorted(roster.wanted()) == ["a:1", "b:1", "c:2"]


def a_host_that_lost_every_node_uses_the_first_membership_it_receives() -> None:
    roster = Discovery(["a:1"], True)
    roster.welcomed("a:1", 1, CLUSTER)
    roster.topology(40, CLUSTER)
    roster.closed("a:1")
    assert sorted(roster.wanted()) == ["a:1", "b:1", "c:1"]
    roster.welcomed("a:1", 1, [(1, "a:1")])
    assert roster.wanted() == ["a:1"]
    roster.topology(2, [(1, "a:1"), (2, "d:1")])
    assert roster.wanted() == ["a:1", "d:1"]


def a_list_without_nodes_and_nodes_without_an_address_change_nothing() -> None:
    roster = Discovery(["a:1"], True)
    roster.welcomed("a:1", 1, [(2, ""), (3, "c:1")])
    roster.topology(3, [])
    assert roster.wanted() == ["a:1", "c:1"]
