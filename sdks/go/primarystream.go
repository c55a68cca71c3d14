package callboard

import (
	"google.golang.org/grpc/codes"

	"callboard.invalid/callboard/internal/routes"
	"callboard.invalid/callboard/pb/gatewayv1"
)

// primaryStream is a stream to a configured address. Client.mu guards it.
type primaryStream struct {
	callStream
	node int32
	// Each stream has its own table, because a node sends only changes, and a later failover may return to the stream.
	routes routes.Table
}

// primary returns the stream to the current node. After a failover, the old stream stays open for its calls in flight.
func (c *Client) primary() *primaryStream {
	node := c.current.Load()
	if c.streams[node] == nil {
		s := &primaryStream{callStream: newCallStream(c), node: node}
		if c.router.enabled {
			_ = s.writer.Add(&gatewayv1.InvokeStreamRequest{WantRoutes: true}) // a new writer is open
		}
		c.streams[node] = s
		go func() { s.ended(errorFromRPC(s.receive(c.lifetime, c.conns[node], s.handle))) }()
	}
	return c.streams[node]
}

func (s *primaryStream) takesCalls() bool { return !s.retired && s.client.current.Load() == s.node }

func (s *primaryStream) binds(actor ActorID) bool { return s.routes.HasType(actor.System, actor.Type) }

func (s *primaryStream) handle(message *gatewayv1.InvokeStreamResponse) {
	if s.client.router.enabled && message.Routes != nil && message.Identity != nil {
		s.routes.Update(message.Identity, message.Routes)
		if s.takesCalls() {
			s.client.router.direct.retain(&s.routes)
		}
	}
	for _, reply := range message.Replies {
		failure := s.client.observe(s.node, errorFromProto(reply.GetError()))
		if failure != nil && failure.is("UNAUTHENTICATED") {
			s.retire() // a stream keeps the token that it was opened with
		}
		s.deliver(reply, failure)
	}
}

func (s *primaryStream) ended(failure *Error) {
	if failure.Code != codes.Unauthenticated && failure.Code != codes.PermissionDenied && !failure.is("CONNECTION_LOST") {
		failure = connectionLost(failure)
	}
	s.client.mu.Lock()
	defer s.client.mu.Unlock()
	if len(s.pending) > 0 {
		s.client.observe(s.node, failure)
	}
	s.retire()
	s.failPending(failure)
}

// retire makes later calls open another stream.
func (s *primaryStream) retire() {
	if !s.retired {
		s.retired = true
		delete(s.client.streams, s.node)
	}
}
