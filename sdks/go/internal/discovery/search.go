package discovery

import (
	"fmt"
	"strings"
	"time"
)

const (
	// TickInterval is the average time between calls of [View.Tick].
	TickInterval = 200 * time.Millisecond
	// fastAttemptsPerNode come before the backoff. A balancer that picks at random needs several.
	fastAttemptsPerNode = 6
	intervalTicksMax    = 25
)

// search decides when a host opens another connection through a load balancer, to find a node that has no session.
type search struct {
	probe string // the probe that is connecting, if any
	// duplicates are the routes that led to a node which had a session already. They are not used until the next attempt.
	duplicates map[string]bool

	probes, attempts, interval, waited int
}

// tick makes the next attempt if it is due.
func (s *search) tick(balancers []string, nodes int) {
	if s.waited++; s.probe != "" || s.waited < s.interval {
		return
	}
	s.waited, s.interval = 0, min(2*s.interval, intervalTicksMax)
	if s.attempts++; s.attempts < nodes*fastAttemptsPerNode {
		s.interval = 1
	}
	clear(s.duplicates)
	if len(balancers) > 0 {
		s.probes++
		s.probe = fmt.Sprintf("%s#%d", balancers[s.probes%len(balancers)], s.probes)
	}
}

// finished records that a route has received a Welcome, or has failed.
func (s *search) finished(route string) {
	if s.probe == route {
		s.probe = ""
	}
}

func (s *search) resetBackoff() { s.attempts, s.interval = 0, 0 }

// AddressOf returns the address that a route connects to. A route identifies a connection. It is an address, or
// ADDRESS#NUMBER for a probe: an additional connection that is tried only once.
func AddressOf(route string) string {
	address, _, _ := strings.Cut(route, "#")
	return address
}
