// Package attempts keeps the attempts of steps alive outside their turns, as docs/workflow-protocol.md specifies.
package attempts

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"callboard.invalid/callboard/pb/hostv1"
)

const (
	// switchDelay is how long an update may lack a result before later ones use another session.
	switchDelay   = 2 * time.Second
	resultTimeout = 10 * time.Second
	// postHoldMax is how long a drain waits for an update that belongs to no attempt.
	postHoldMax = 2 * time.Second
)

type session struct {
	ctx  context.Context
	send func(*hostv1.HostFrame) error
}

// Registry has the sessions over which a host sends updates, and counts the work that a drain waits for.
type Registry struct {
	lifetime context.Context
	abort    context.CancelFunc

	mu         sync.Mutex
	sessions   []*session    // the first is preferred
	registered chan struct{} // closed and replaced when a session is added
	lastID     uint64
	results    map[uint64]chan *hostv1.StepUpdateResult
	attempts   map[*Attempt]bool
	holds      int
	empty      chan struct{} // closed while holds is 0
}

// NewRegistry returns an empty registry.
func NewRegistry() *Registry {
	r := &Registry{registered: make(chan struct{}), empty: make(chan struct{}), results: map[uint64]chan *hostv1.StepUpdateResult{}}
	r.lifetime, r.abort = context.WithCancel(context.Background())
	r.attempts = map[*Attempt]bool{}
	close(r.empty)
	return r
}

// Close aborts all attempts, and returns them. They send updates until their runs know that they have ended.
func (r *Registry) Close() []*Attempt {
	r.abort()
	r.mu.Lock()
	defer r.mu.Unlock()
	for a := range r.attempts {
		a.Abort()
	}
	return slices.Collect(maps.Keys(r.attempts))
}

// IsClosed reports whether [Registry.Close] was called.
func (r *Registry) IsClosed() bool { return r.lifetime.Err() != nil }

func (r *Registry) list(a *Attempt) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.attempts[a] = true
}

func (r *Registry) unlist(a *Attempt) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.attempts, a)
}

// AddSession uses a registered session until ctx ends.
func (r *Registry) AddSession(ctx context.Context, send func(*hostv1.HostFrame) error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.removeEndedSessions()
	r.sessions = append(r.sessions, &session{ctx, send})
	close(r.registered)
	r.registered = make(chan struct{})
}

func (r *Registry) removeEndedSessions() {
	r.sessions = slices.DeleteFunc(r.sessions, func(s *session) bool { return s.ctx.Err() != nil })
}

func (r *Registry) nextSession() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.registered
}

// Hold makes a draining host keep its sessions until the first call of release.
func (r *Registry) Hold() (release func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.holds++; r.holds == 1 {
		r.empty = make(chan struct{})
	}
	return sync.OnceFunc(func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.holds--; r.holds == 0 {
			close(r.empty)
		}
	})
}

// Empty returns a channel that is closed when all holds are released.
func (r *Registry) Empty() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.empty
}

// Exchange sends an update. It returns nil if there is no session, or no result in time.
func (r *Registry) Exchange(ctx context.Context, update *hostv1.StepUpdate) (result *hostv1.StepUpdateResult) {
	s, results := r.prepare(update)
	if s == nil {
		return nil
	}
	defer r.Deliver(&hostv1.StepUpdateResult{Id: update.Id}) // forgets an unanswered update
	defer time.AfterFunc(switchDelay, func() { r.avoid(s) }).Stop()
	if s.send(&hostv1.HostFrame{Frame: &hostv1.HostFrame_StepUpdate{StepUpdate: update}}) == nil {
		select {
		case result = <-results:
		case <-time.After(resultTimeout):
		case <-s.ctx.Done():
		case <-ctx.Done():
			return nil
		}
	}
	if result == nil || result.Error != nil {
		r.avoid(s)
	}
	return result
}

// Post repeats an update that belongs to no attempt in the background, until its run has accepted it.
func (r *Registry) Post(update *hostv1.StepUpdate) {
	release := r.Hold()
	time.AfterFunc(postHoldMax, release)
	go func() {
		defer release()
		r.repeat(update)
	}()
}

func (r *Registry) repeat(update *hostv1.StepUpdate) {
	ctx, cancel := context.WithTimeout(r.lifetime, unconfirmedMax)
	defer cancel()
	for ; ctx.Err() == nil; time.Sleep(updateInterval) {
		if result := r.Exchange(ctx, update); result != nil && result.Error == nil && (result.Done || update.Missed) {
			return
		}
	}
}

func (r *Registry) prepare(update *hostv1.StepUpdate) (*session, chan *hostv1.StepUpdateResult) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.removeEndedSessions(); len(r.sessions) == 0 {
		return nil, nil
	}
	r.lastID++
	update.Id = r.lastID
	r.results[update.Id] = make(chan *hostv1.StepUpdateResult, 1)
	return r.sessions[0], r.results[update.Id]
}

func (r *Registry) avoid(s *session) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.sessions) > 1 && r.sessions[0] == s {
		r.sessions = append(r.sessions[1:], s)
	}
}

// Deliver passes a result to the sender of its update.
func (r *Registry) Deliver(result *hostv1.StepUpdateResult) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if results := r.results[result.Id]; results != nil {
		delete(r.results, result.Id)
		results <- result
	}
}
