package callboard

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"callboard.invalid/callboard/internal/attempts"
	"callboard.invalid/callboard/internal/discovery"
)

// Serve runs a host until SIGTERM or SIGINT, and then drains it. A second signal ends the process.
func Serve(config Config, types ...AnyType) error {
	host, err := NewHost(config, types...)
	if err != nil {
		return err
	}
	signalled, restoreSignals := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer restoreSignals()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	context.AfterFunc(signalled, func() {
		restoreSignals()
		stop()
	})
	return host.Run(ctx)
}

// Host runs the turns of actor types for the nodes of a cluster.
type Host struct {
	config      Config
	dialer      *dialer
	registry    *registry
	attempts    *attempts.Registry
	instanceID  string
	ready       chan struct{}
	tasks       sync.WaitGroup
	limit       strictLimit
	onlyReports bool // its sessions have no credits

	mu            sync.Mutex
	running       context.Context // nil before Run
	connecting    context.Context // outlasts running while steps need sessions
	drainPeriod   context.Context // ends after the drain timeout and the last checkpoints
	stop          context.CancelFunc
	view          *discovery.View
	links         map[string]*link // by route
	tickScheduled bool
	accepted      bool  // a node has accepted the types
	rejection     error // the result of Run
}

// NewHost checks the settings and types. It does not connect.
func NewHost(config Config, types ...AnyType) (*Host, error) {
	config, err := config.withHostDefaults()
	if err != nil {
		return nil, err
	}
	d, err := newDialer(config)
	if err != nil {
		return nil, err
	}
	r, err := newRegistry(d.config.System, types)
	if err != nil {
		return nil, err
	}
	if len(r.unfillable) > 0 {
		d.config.Logger.Warn("FillMissing does not apply to fields that are omitted when they are empty, so a stored state "+
			"that lacks them has zero values; for a new field, remove omitempty or omitzero", "fields", r.unfillable)
	}
	return &Host{
		config: d.config, dialer: d, registry: r, instanceID: newID(), ready: make(chan struct{}),
		view: discovery.New(d.addresses, config.Sidecar), links: map[string]*link{}, attempts: attempts.NewRegistry(),
	}, nil
}

// Run serves turns until ctx ends, and reconnects as needed. It then finishes the running turns and steps within the
// drain timeout, and returns nil. Actions see the values of ctx, but not its cancellation. A step that outlives the
// drain is aborted, and is reported in the background until it ends. Its last checkpoint may delay Run by two seconds.
//
// Run returns an error if a node rejects the host before any node has accepted it. A host runs only once.
func (h *Host) Run(ctx context.Context) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	drainPeriod, expire := context.WithCancel(context.WithoutCancel(ctx))
	defer expire()
	connecting, disconnect := context.WithCancel(drainPeriod)
	defer disconnect()
	var first bool
	h.update(func() {
		if first = h.running == nil; first {
			h.running, h.stop = ctx, stop
			h.connecting, h.drainPeriod = connecting, drainPeriod
		}
	})
	if !first {
		return errors.New("the host has already run; create another with NewHost")
	}
	<-ctx.Done()
	defer time.AfterFunc(h.config.DrainTimeout, func() {
		attempts.FlushCheckpoints(h.attempts.Close())
		expire()
	}).Stop()
	select {
	case <-h.attempts.Empty():
	case <-drainPeriod.Done():
	}
	h.update(disconnect)
	h.tasks.Wait()
	if remaining := h.attempts.Close(); len(remaining) > 0 {
		go h.keepReporting(remaining)
	}
	return h.rejection
}

// keepReporting opens sessions for the steps that outlive the drain, so that their compensations follow their effects.
// The drain has closed the earlier sessions, which makes the nodes retry their turns.
func (h *Host) keepReporting(remaining []*attempts.Attempt) {
	connecting, disconnect := context.WithCancel(context.Background())
	reporter := &Host{
		config: h.config, dialer: h.dialer, registry: h.registry, attempts: h.attempts, instanceID: h.instanceID,
		running: h.running, connecting: connecting, drainPeriod: context.Background(), accepted: true, onlyReports: true,
		view: discovery.New(h.dialer.addresses, h.config.Sidecar), links: map[string]*link{},
	}
	reporter.update(func() {})
	for _, attempt := range remaining {
		attempt.Wait()
	}
	reporter.update(disconnect)
}

// Ready returns a channel that is closed when the first node has accepted the types.
func (h *Host) Ready() <-chan struct{} { return h.ready }

// Health says whether a host can receive turns.
type Health struct {
	Connected bool     `json:"connected"`
	Nodes     []string `json:"nodes"`            // the addresses of the connected nodes
	Reason    string   `json:"reason,omitempty"` // why no node is connected
}

// Health returns the current state of the host's sessions.
func (h *Host) Health() Health {
	h.mu.Lock()
	defer h.mu.Unlock()
	health := Health{Nodes: []string{}}
	var problems []string
	switch {
	case h.running == nil:
		problems = []string{"the host has not started"}
	case h.running.Err() != nil:
		problems = []string{errHostStopping.Error()}
	default:
		for _, route := range slices.Sorted(maps.Keys(h.links)) {
			address := h.links[route].address
			if problem := h.links[route].problem; problem != nil {
				problems = append(problems, fmt.Sprintf("no session with %s: %v", address, problem))
			} else {
				health.Nodes = append(health.Nodes, address)
			}
		}
	}
	if health.Connected = len(health.Nodes) > 0; !health.Connected {
		health.Reason = strings.Join(problems, "; ")
	}
	return health
}

// HealthHandler returns a readiness probe. It responds with [Health] as JSON, and with the status 200 or 503.
func (h *Host) HealthHandler() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		health := h.Health()
		w.Header().Set("Content-Type", mediaJSON)
		if !health.Connected {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		_ = json.NewEncoder(w).Encode(health) // fails only if the client has disconnected
	})
}
