package callboard

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"time"

	"callboard.invalid/callboard/internal/backoff"
	"callboard.invalid/callboard/internal/batch"
	"callboard.invalid/callboard/internal/discovery"
	"callboard.invalid/callboard/pb/hostv1"
)

var errNotConnected = errors.New("not connected yet")

// link is a host's series of sessions with one address. Host.mu guards it.
type link struct {
	route   string // distinguishes the links to one address
	address string
	stop    context.CancelFunc
	session *session // the session that has received Welcome, if any
	problem error    // nil while the node may send turns
	backoff backoff.Backoff
}

// update makes a change under the lock. It then starts and stops links to match the view, and divides the credits.
func (h *Host) update(change func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	change()
	if h.connecting.Err() != nil {
		return
	}
	wanted := h.view.Wanted()
	for route := range h.links {
		if !wanted[route] {
			take(h.links, route).stop()
			h.view.Closed(route)
			h.view.Failed(route)
		}
	}
	for route := range wanted {
		if h.links[route] == nil {
			ctx, stop := context.WithCancel(h.connecting)
			l := &link{route: route, address: discovery.AddressOf(route), stop: stop, problem: errNotConnected}
			h.links[route] = l
			h.tasks.Go(func() { h.keepConnected(ctx, l) })
		}
	}
	if h.view.Searching() && !h.tickScheduled {
		h.tickScheduled = true
		// The delay is random, so that hosts do not all probe at the same moment.
		time.AfterFunc(discovery.TickInterval/2+rand.N(discovery.TickInterval), h.tick)
	}
	share := h.creditShare(0)
	for _, l := range h.links {
		if s := l.session; s != nil && s.welcomed.Load() {
			s.setCredits(share)
		}
	}
}

func (h *Host) tick() {
	h.update(func() {
		h.tickScheduled = false
		h.view.Tick()
	})
}

// creditShare returns the turns in flight for each of the open sessions and the additional ones. It requires h.mu.
func (h *Host) creditShare(additional int) uint32 {
	sessions := additional
	for _, l := range h.links {
		if l.session != nil {
			sessions++
		}
	}
	return uint32(max(1, h.config.TurnsMax/max(1, sessions)))
}

func (h *Host) initialCredits(s *session) uint32 {
	h.mu.Lock()
	defer h.mu.Unlock()
	s.credits = h.creditShare(1)
	return s.credits
}

func (h *Host) keepConnected(ctx context.Context, l *link) {
	for {
		s := &session{host: h, link: l, writer: batch.NewWriter(), lost: make(chan error, 1)}
		h.tasks.Go(func() { s.run(ctx) })
		reason := <-s.lost
		delay := backoff.ReconnectMax
		if errors.Is(reason, errRejected) {
			select {
			case <-h.attempts.Empty():
				delay = backoff.RejectedMax
			default: // a node soon counts an attempt without updates as lost
			}
		}
		h.update(func() {
			if delay = l.backoff.Next(delay); ctx.Err() == nil {
				h.disconnected(ctx, l, reason)
			}
		})
		if !backoff.Sleep(ctx, delay) {
			return
		}
	}
}

// opened handles a Welcome. It returns false if the session is not needed.
func (h *Host) opened(s *session, welcome *hostv1.Welcome) (needed bool) {
	h.update(func() {
		l := s.link
		if needed = h.links[l.route] == l && h.view.Opened(l.route, welcome.NodeId, welcome.Nodes); needed {
			l.session = s
		}
	})
	return needed
}

func (h *Host) registered(s *session) {
	h.config.Logger.Info("registered the actor types", "node", s.link.address)
	h.mu.Lock()
	defer h.mu.Unlock()
	if s.link.session == s {
		s.link.problem, s.link.backoff = nil, backoff.Backoff{}
	}
	if !h.accepted {
		h.accepted = true
		close(h.ready)
	}
}

// disconnected requires h.mu.
func (h *Host) disconnected(ctx context.Context, l *link, reason error) {
	rejected := errors.Is(reason, errRejected)
	// A later rejection probably comes from an upgrade or a key rotation in progress, so the host keeps trying.
	if rejected && !h.accepted {
		h.rejection = reason
		h.stop()
		return
	}
	if l.session != nil {
		h.view.Closed(l.route)
	} else {
		h.view.Failed(l.route)
	}
	level := slog.LevelDebug
	isProbe := l.route != l.address
	if l.problem == nil || l.problem == errNotConnected && !isProbe || rejected != errors.Is(l.problem, errRejected) {
		level = slog.LevelWarn
	}
	h.config.Logger.Log(ctx, level, "no session with the node; reconnecting", "node", l.address, "error", reason)
	l.session, l.problem = nil, reason
}
