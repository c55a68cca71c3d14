// Package routes finds the node that owns an actor. It does no I/O.
package routes

import (
	"cmp"

	"github.com/zeebo/xxh3"

	"callboard.invalid/callboard/pb/gatewayv1"
)

// Node is a node to which a client may open a direct stream.
type Node struct {
	Cluster string
	ID      uint64
	Address string
}

type typeName struct{ system, name string }

// Table holds the routes that arrived on one stream. The node limits their number. The zero value is empty.
type Table struct {
	sender uint64
	nodes  map[uint64]Node
	owners map[typeName][]uint64
}

// Update applies the changes that a node sent.
func (t *Table) Update(sender *gatewayv1.NodeIdentity, changes *gatewayv1.Routes) {
	t.sender, t.nodes = sender.GetNodeId(), map[uint64]Node{}
	uses := map[string]int{}
	for _, node := range changes.Nodes {
		uses[node.Address]++
	}
	for _, node := range changes.Nodes {
		// An address that several nodes advertise, such as a load balancer's, does not lead to a specific node.
		if node.NodeId != 0 && node.Address != "" && uses[node.Address] == 1 {
			t.nodes[node.NodeId] = Node{sender.GetClusterId(), node.NodeId, node.Address}
		}
	}
	if t.owners == nil {
		t.owners = map[typeName][]uint64{}
	}
	for _, changed := range changes.Types {
		if name := (typeName{changed.System, changed.Type}); len(changed.Owners) == 0 {
			delete(t.owners, name)
		} else {
			t.owners[name] = changed.Owners
		}
	}
}

// Owner returns an actor's owner. It returns false if the owner is unknown, has no usable address or sent the routes.
func (t *Table) Owner(system, actorType, key string) (Node, bool) {
	owners := t.ownersOf(system, actorType)
	if owners == nil {
		return Node{}, false
	}
	node, listed := t.nodes[owners[xxh3.HashString(cmp.Or(key, actorType))%uint64(len(owners))]]
	return node, listed && node.ID != t.sender
}

// HasType reports whether a type has routes.
func (t *Table) HasType(system, actorType string) bool { return t.ownersOf(system, actorType) != nil }

// HasNode reports whether a node is still listed with the same cluster and address.
func (t *Table) HasNode(node Node) bool { return t.nodes[node.ID] == node }

func (t *Table) ownersOf(system, actorType string) []uint64 {
	return t.owners[typeName{cmp.Or(system, "default"), actorType}]
}
