package callboard

import (
	"callboard.invalid/callboard/internal/order"
	"callboard.invalid/callboard/pb/gatewayv1"
)

// routedStream is a primary or a direct stream.
type routedStream interface {
	send(request *gatewayv1.InvokeRequest, results chan<- attemptResult) (cancel func())
	takesCalls() bool
	// binds reports whether an actor's calls in flight on this stream keep its later calls off other streams. Types
	// without routes follow a failover at once. Otherwise one long job would delay all calls to its pool.
	binds(actor ActorID) bool
}

// pin keeps an actor's calls on one stream while any are in flight, so that they cannot overtake each other.
type pin struct {
	actor    ActorID
	stream   routedStream
	inFlight int
	held     map[*order.Queue]struct{}
}

func (p *pin) blocked() bool {
	return p.inFlight > 0 && !p.stream.takesCalls() && p.stream.binds(p.actor)
}

func (p *pin) isDirect() (direct bool) {
	if p != nil {
		_, direct = p.stream.(*directStream)
	}
	return direct
}

// router chooses the stream of each attempt. Client.mu guards it.
type router struct {
	client  *Client
	enabled bool
	direct  directStreams
	pins    map[ActorID]*pin
}

// holds reports whether an actor's calls must wait for its calls in flight. If so, it resumes the queue later.
func (r *router) holds(actor ActorID, queue *order.Queue) bool {
	p := r.pins[actor]
	if p == nil || !p.blocked() {
		return false
	}
	put(&p.held, queue, struct{}{})
	return true
}

// acquire chooses the stream for an attempt that is not held. The caller must release the pin.
func (r *router) acquire(actor ActorID, preferPrimary bool) *pin {
	// The lookup also happens for a pinned actor, so that the direct stream is ready when the pin ends.
	direct := r.streamToOwner(actor)
	p := r.pins[actor]
	if p == nil {
		p = &pin{actor: actor}
		put(&r.pins, actor, p)
		if direct != nil && !preferPrimary {
			p.stream = direct
		}
	}
	if p.stream == nil || !p.stream.binds(actor) {
		p.stream = r.client.primary()
	}
	p.inFlight++
	return p
}

func (r *router) streamToOwner(actor ActorID) *directStream {
	if primary := r.client.streams[r.client.current.Load()]; primary != nil {
		if owner, ok := primary.routes.Owner(actor.System, actor.Type, actor.Key); ok {
			return r.direct.ready(owner)
		}
	}
	return nil
}

// release ends an attempt; p may be nil. A retry must be queued first, so that held calls go out behind it.
func (r *router) release(p *pin) {
	if p == nil {
		return
	}
	if p.inFlight--; p.inFlight == 0 {
		delete(r.pins, p.actor)
	}
	if held := p.held; held != nil && !p.blocked() {
		p.held = nil
		for queue := range held {
			queue.Resume()
		}
	}
}
