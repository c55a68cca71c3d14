package callboard

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"callboard.invalid/callboard/internal/batch"
	"callboard.invalid/callboard/pb/gatewayv1"
)

// callStream is one InvokeStream and the attempts in flight on it. Client.mu guards it.
type callStream struct {
	client  *Client
	node    int32
	writer  *batch.Writer
	pending map[uint64]chan<- attemptResult
	lastID  uint64
}

// stream returns the stream to the current node. After a failover, the old stream stays open for its calls in flight.
func (c *Client) stream() *callStream {
	node := c.current.Load()
	if c.streams[node] == nil {
		s := &callStream{client: c, node: node, writer: batch.NewWriter(), pending: map[uint64]chan<- attemptResult{}}
		c.streams[node] = s
		go func() { s.fail(errorFromRPC(s.receive())) }()
	}
	return c.streams[node]
}

// send adds an attempt to the next batch. It returns a function that cancels the attempt if it is still in flight.
func (s *callStream) send(request *gatewayv1.InvokeRequest, results chan<- attemptResult) (cancel func()) {
	s.lastID++
	id := s.lastID
	message := &gatewayv1.InvokeStreamRequest{Calls: []*gatewayv1.StreamCall{{StreamId: id, Call: request}}}
	if failure := checkSize("call", proto.Size(message), argumentBytesMax); failure != nil {
		results <- attemptResult{failure: failure}
	} else if err := s.writer.Add(message); err != nil {
		results <- attemptResult{failure: invalidCall(err)}
	} else {
		s.pending[id] = results
	}
	return func() {
		if take(s.pending, id) != nil {
			_ = s.writer.Add(&gatewayv1.InvokeStreamRequest{Cancels: []uint64{id}}) // needless on a closed stream
			s.closeIfUnused()
		}
	}
}

// receive opens the stream, and delivers replies until it ends.
func (s *callStream) receive() error {
	ctx, cancel := context.WithCancel(s.client.lifetime)
	defer cancel()
	ctx, err := s.client.dialer.authorize(ctx)
	if err != nil {
		return err
	}
	stream, err := gatewayv1.NewGatewayServiceClient(s.client.conns[s.node]).InvokeStream(ctx)
	if err != nil {
		return err
	}
	go s.writer.Pump(stream)
	for {
		message, err := stream.Recv()
		if err != nil {
			return err
		}
		s.deliver(message.Replies)
	}
}

func (s *callStream) deliver(replies []*gatewayv1.StreamReply) {
	s.client.mu.Lock()
	defer s.client.mu.Unlock()
	for _, reply := range replies {
		failure := s.client.observe(s.node, errorFromProto(reply.GetError()))
		if reply.Outcome == nil {
			failure = connectionLost("the node sent a reply without an outcome")
		}
		if failure != nil && failure.is("UNAUTHENTICATED") {
			s.retire() // a stream keeps the token that it was opened with
		}
		if results := take(s.pending, reply.StreamId); results != nil {
			results <- attemptResult{reply.GetResponse(), failure}
		}
	}
	s.closeIfUnused()
}

func (s *callStream) fail(failure *Error) {
	if failure.Code != codes.Unauthenticated && failure.Code != codes.PermissionDenied && !failure.is("CONNECTION_LOST") {
		failure = connectionLost(failure)
	}
	s.client.mu.Lock()
	defer s.client.mu.Unlock()
	if len(s.pending) > 0 {
		s.client.observe(s.node, failure)
	}
	for id := range s.pending {
		take(s.pending, id) <- attemptResult{failure: failure}
	}
	s.retire()
	s.closeIfUnused()
}

// retire makes later calls open another stream.
func (s *callStream) retire() {
	if s.client.streams[s.node] == s {
		delete(s.client.streams, s.node)
	}
}

func (s *callStream) closeIfUnused() {
	if len(s.pending) == 0 && s.client.streams[s.node] != s {
		s.writer.Close()
	}
}
