package callboard

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"callboard.invalid/callboard/internal/batch"
	"callboard.invalid/callboard/pb/gatewayv1"
)

// callStream is one InvokeStream and the attempts in flight on it. Client.mu guards it.
type callStream struct {
	client  *Client
	writer  *batch.Writer
	pending map[uint64]chan<- attemptResult
	lastID  uint64
	retired bool   // the stream takes no new calls
	close   func() // called, possibly repeatedly, once a retired stream has no attempts in flight
}

func newCallStream(c *Client) callStream {
	writer := batch.NewWriter()
	return callStream{client: c, writer: writer, pending: map[uint64]chan<- attemptResult{}, close: writer.Close}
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

// receive opens the stream, and calls handle under Client.mu for each message until the stream ends.
func (s *callStream) receive(ctx context.Context, conn *grpc.ClientConn, handle func(*gatewayv1.InvokeStreamResponse)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	ctx, err := s.client.dialer.authorize(ctx)
	if err != nil {
		return err
	}
	stream, err := gatewayv1.NewGatewayServiceClient(conn).InvokeStream(ctx)
	if err != nil {
		return err
	}
	go s.writer.Pump(stream)
	for {
		message, err := stream.Recv()
		if err != nil {
			return err
		}
		s.client.mu.Lock()
		handle(message)
		s.closeIfUnused()
		s.client.mu.Unlock()
	}
}

// deliver ends the attempt that a reply belongs to. failure is the reply's error, if it has one.
func (s *callStream) deliver(reply *gatewayv1.StreamReply, failure *Error) {
	if reply.Outcome == nil {
		failure = connectionLost("the node sent a reply without an outcome")
	}
	if results := take(s.pending, reply.StreamId); results != nil {
		results <- attemptResult{reply.GetResponse(), failure}
	}
}

// failPending ends all attempts on a retired stream.
func (s *callStream) failPending(failure *Error) {
	for id := range s.pending {
		take(s.pending, id) <- attemptResult{failure: failure}
	}
	s.closeIfUnused()
}

func (s *callStream) closeIfUnused() {
	if s.retired && len(s.pending) == 0 {
		s.close()
	}
}
