// Package discovery decides which addresses a host connects to. It does no I/O.
//
// A node with several addresses gets one session, at the address that connected first. A configured address therefore
// also works for a node whose advertised address is unreachable. Wherever a View takes or returns an address, it may be
// the route of a probe; see [AddressOf].
package discovery

import (
	"cmp"
	"maps"
	"slices"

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
	search     search
}

// New returns a view without members. A sidecar connects only to the configured addresses.
func New(configured []string, sidecar bool) *View {
	return &View{
		configured: configured, sidecar: sidecar, search: search{duplicates: map[string]bool{}},
		members: map[uint64]string{}, preferred: map[uint64]string{}, nodeAt: map[string]uint64{}, open: map[string]bool{},
	}
}

// Opened records a Welcome. It returns false if the node already has a session at another address.
func (v *View) Opened(address string, node uint64, members []*typev1.NodeAddress) bool {
	v.Failed(address) // another node may have had this address
	if address == AddressOf(address) {
		v.nodeAt[address] = node
	}
	if !v.sidecar && v.open[v.preferred[node]] {
		v.search.duplicates[address] = true
		return false
	}
	if len(v.open) == 0 && len(members) > 0 {
		// The host may have missed updates, or this may be a new cluster whose versions start again.
		v.version = 0
		v.search.resetBackoff()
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
func (v *View) Closed(address string) {
	if v.open[address] {
		clear(v.search.duplicates)
	}
	delete(v.open, address)
	if address != AddressOf(address) {
		v.Failed(address) // a probe does not reconnect
	}
}

// Failed records a failed connection attempt, after which the node's other addresses are tried too.
func (v *View) Failed(address string) {
	v.search.finished(address)
	maps.DeleteFunc(v.preferred, func(_ uint64, at string) bool { return at == address })
}

// Update applies a Topology, unless a newer one is known.
func (v *View) Update(version uint64, members []*typev1.NodeAddress) {
	if version >= v.version && len(members) > 0 {
		v.version = version
		v.search.resetBackoff()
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

// Searching reports whether a member has no session. The caller must then schedule a Tick.
func (v *View) Searching() bool {
	for node := range v.members {
		if !v.open[v.preferred[node]] {
			return true
		}
	}
	return false
}

// Tick advances the search. An address that exactly one node advertises is not a load balancer.
func (v *View) Tick() {
	if !v.Searching() {
		v.search.resetBackoff()
		return
	}
	owners := map[string]int{}
	for _, address := range v.members {
		owners[address]++
	}
	balancers := slices.DeleteFunc(slices.Clone(v.configured), func(address string) bool { return owners[address] == 1 })
	v.search.tick(balancers, len(v.members))
}

// Wanted returns the set of addresses that should have a session.
func (v *View) Wanted() map[string]bool {
	wanted := map[string]bool{}
	for node, address := range v.members {
		if v.preferred[node] != "" || !v.search.duplicates[address] {
			wanted[cmp.Or(v.preferred[node], address)] = true
		}
	}
	if v.search.probe != "" {
		wanted[v.search.probe] = true
	}
	for _, address := range v.configured {
		if !v.sidecar {
			address = cmp.Or(v.preferred[v.nodeAt[address]], address)
		}
		wanted[address] = true
	}
	return wanted
}
