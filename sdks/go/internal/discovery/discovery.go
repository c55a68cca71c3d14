// Package discovery decides which addresses a host connects to. It does no I/O.
//
// A node with several addresses gets one session, at the address that connected first. A configured address therefore
// also works for a node whose advertised address is unreachable.
package discovery

import (
	"cmp"
	"maps"

	"callboard.invalid/callboard/pb/typev1"
)

// View is a host's knowledge of the cluster. It is not safe for concurrent use.
type View struct {
	configured []string
	sidecar    bool
	version    uint64            // of the newest Topology
	members    map[uint64]string // advertised addresses by node id
	preferred  map[uint64]string // the address of each node's latest session, until connecting to it fails
	nodeAt     map[string]uint64 // the node that last answered at each address
	open       map[string]bool   // the addresses that have a session
}

// New returns a view without members. A sidecar connects only to the configured addresses.
func New(configured []string, sidecar bool) *View {
	return &View{
		configured: configured, sidecar: sidecar,
		members: map[uint64]string{}, preferred: map[uint64]string{}, nodeAt: map[string]uint64{}, open: map[string]bool{},
	}
}

// Opened records a Welcome. It returns false if the node already has a session at another address.
func (v *View) Opened(address string, node uint64, members []*typev1.NodeAddress) bool {
	v.Failed(address) // another node may have had this address
	v.nodeAt[address] = node
	if !v.sidecar && v.open[v.preferred[node]] {
		return false
	}
	if len(v.open) == 0 && len(members) > 0 {
		// The host may have missed updates, or this may be a new cluster whose versions start again.
		v.version = 0
		clear(v.members)
	}
	v.open[address] = true
	if node != 0 {
		v.preferred[node] = address
	}
	// A Welcome has no version, so it may be older than a Topology, and must not restore a removed node.
	if v.version == 0 {
		v.join(members)
	}
	return true
}

// Closed records the end of a session that Opened accepted.
func (v *View) Closed(address string) { delete(v.open, address) }

// Failed records a failed connection attempt, after which the node's other addresses are tried too.
func (v *View) Failed(address string) {
	maps.DeleteFunc(v.preferred, func(_ uint64, at string) bool { return at == address })
}

// Update applies a Topology, unless a newer one is known.
func (v *View) Update(version uint64, members []*typev1.NodeAddress) {
	if version >= v.version && len(members) > 0 {
		v.version = version
		clear(v.members)
		v.join(members)
	}
}

func (v *View) join(members []*typev1.NodeAddress) {
	for _, member := range members {
		if member.Address != "" && !v.sidecar {
			v.members[member.NodeId] = member.Address
		}
	}
}

// Wanted returns the set of addresses that should have a session.
func (v *View) Wanted() map[string]bool {
	wanted := map[string]bool{}
	for node, address := range v.members {
		wanted[cmp.Or(v.preferred[node], address)] = true
	}
	for _, address := range v.configured {
		if !v.sidecar {
			address = cmp.Or(v.preferred[v.nodeAt[address]], address)
		}
		wanted[address] = true
	}
	return wanted
}
