package routes

import (
	"fmt"
	"strings"
	"testing"

	"callboard.invalid/callboard/pb/gatewayv1"
)

// update sends routes from node 1. The addresses belong to the nodes 1, 2 and so on.
func update(table *Table, cluster string, addresses []string, actorType string, owners ...uint64) {
	changes := &gatewayv1.Routes{Types: []*gatewayv1.TypeRoutes{{System: "default", Type: actorType, Owners: owners}}}
	for i, address := range addresses {
		changes.Nodes = append(changes.Nodes, &gatewayv1.RouteNode{NodeId: uint64(i + 1), Address: address})
	}
	table.Update(&gatewayv1.NodeIdentity{ClusterId: cluster, NodeId: 1}, changes)
}

func TestShardsMatchTheReferenceHash(t *testing.T) {
	var table Table
	addresses, owners := make([]string, 1009), make([]uint64, 1009)
	for i := range owners {
		addresses[i], owners[i] = fmt.Sprint(i), uint64(i+1)
	}
	update(&table, "c", addresses, "T", owners...)
	// The shards come from the xxHash C library. The keys cover each length class of XXH3.
	for key, shard := range map[string]uint64{
		"T":                        210,
		"":                         210,
		strings.Repeat("a", 1):     958,
		strings.Repeat("é", 1):     717,
		strings.Repeat("🎉", 2):     760,
		strings.Repeat("key", 5):   745,
		strings.Repeat("key", 6):   493,
		strings.Repeat("ab", 64):   119,
		strings.Repeat("key", 43):  336,
		strings.Repeat("key", 80):  114,
		strings.Repeat("k", 241):   31,
		strings.Repeat("aé-", 128): 402,
	} {
		if node, _ := table.Owner("", "T", key); node.ID != owners[shard] {
			t.Errorf("%q: got node %d, want %d", key, node.ID, owners[shard])
		}
	}
}

func TestOnlyOtherNodesWithTheirOwnAddressAreUsed(t *testing.T) {
	var table Table
	for owner := range uint64(7) {
		update(&table, "c", []string{"a", "b", "", "shared", "shared"}, "T", owner)
		if _, routed := table.Owner("default", "T", "k"); routed != (owner == 2) {
			t.Errorf("owner %d: routed is %v", owner, routed)
		}
	}
}

func TestAnUpdateReplacesTheNodesAndKeepsOtherTypes(t *testing.T) {
	var table Table
	update(&table, "c", []string{"a", "b"}, "T", 2)
	for _, want := range []Node{{"c", 2, "moved"}, {"new", 2, "moved"}} {
		old, _ := table.Owner("default", "T", "k")
		update(&table, want.Cluster, []string{"a", want.Address}, "U", 2)
		if got, _ := table.Owner("default", "T", "k"); got != want || !table.HasNode(want) || table.HasNode(old) {
			t.Errorf("got %v after %v, want only %v", got, old, want)
		}
	}
	update(&table, "new", nil, "T")
	if table.HasType("default", "T") || !table.HasType("default", "U") || table.HasType("other", "U") {
		t.Error("only default/U should have routes")
	}
}
