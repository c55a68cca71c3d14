package callboard

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	"callboard.invalid/callboard/internal/backoff"
	"callboard.invalid/callboard/internal/routes"
	"callboard.invalid/callboard/pb/gatewayv1"
)

const (
	// directStreamsMax includes the streams that are connecting or finishing their calls.
	directStreamsMax = 128
	// A node that is silent for probeAfter with calls in flight is asked for its identity. It must then send something
	// within probeTimeout.
	probeAfter, probeTimeout = time.Second, 3 * time.Second
)

// directStreams holds a client's streams to the owners of actors. Client.mu guards it.
type directStreams struct {
	client *Client
	nodes  map[routes.Node]*directNode
	open   int
}

// directNode is the state that outlives a failed stream.
type directNode struct {
	stream   *directStream
	cooldown backoff.Cooldown
}

// ready returns the stream to a node, or nil if it takes no calls. It opens a missing stream in the background.
func (d *directStreams) ready(node routes.Node) *directStream {
	state := d.nodes[node]
	if state == nil {
		state = new(directNode)
		put(&d.nodes, node, state)
	}
	if state.stream != nil && state.stream.takesCalls() {
		return state.stream
	}
	if (state.stream == nil || state.stream.retired) && d.open < directStreamsMax && state.cooldown.Over(time.Now()) {
		d.open++
		state.stream = openDirectStream(d.client, node, &state.cooldown, func() { d.open-- })
	}
	return nil
}

// retain retires the streams to nodes that the table no longer lists.
func (d *directStreams) retain(table *routes.Table) {
	for node, state := range d.nodes {
		if !table.HasNode(node) {
			delete(d.nodes, node)
			if state.stream != nil {
				state.stream.retire()
			}
		}
	}
}

// directStream is a stream to an advertised address, on its own connection. Client.mu guards it.
type directStream struct {
	callStream
	node        routes.Node
	cooldown    *backoff.Cooldown
	identified  bool // the address leads to the expected node
	probing     bool // the node must respond before the timer fires
	silentSince time.Time
	timer       *time.Timer
}

// openDirectStream connects in the background. It calls ended under Client.mu once the connection is closed.
func openDirectStream(c *Client, node routes.Node, cooldown *backoff.Cooldown, ended func()) *directStream {
	ctx, cancel := context.WithCancel(c.lifetime)
	s := &directStream{callStream: newCallStream(c), node: node, cooldown: cooldown}
	s.close = func() {
		s.stopTimer()
		s.writer.Close()
		cancel()
	}
	s.probe(connectTimeout)
	go func() {
		err := s.run(ctx)
		c.mu.Lock()
		defer c.mu.Unlock()
		s.fail(err)
		ended()
	}()
	return s
}

func (s *directStream) run(ctx context.Context) error {
	conn, err := s.client.dialer.dial(s.node.Address)
	if err != nil {
		return err
	}
	defer conn.Close()
	return s.receive(ctx, conn, func(message *gatewayv1.InvokeStreamResponse) {
		switch identity := message.Identity; {
		case identity != nil && (identity.NodeId != s.node.ID || identity.ClusterId != s.node.Cluster):
			s.fail("the address leads to another node")
		case s.identified:
			s.handle(message)
		case identity != nil:
			s.identified = true
			s.handle(message)
			go s.retireOnGoAway(ctx, conn)
		}
	})
}

// retireOnGoAway watches the connection's state, because gRPC does not report GOAWAY to an open stream.
func (s *directStream) retireOnGoAway(ctx context.Context, conn *grpc.ClientConn) {
	if conn.WaitForStateChange(ctx, connectivity.Ready) {
		s.client.mu.Lock()
		defer s.client.mu.Unlock()
		s.backOff()
	}
}

func (s *directStream) takesCalls() bool { return s.identified && !s.retired }

func (s *directStream) binds(ActorID) bool { return true }

func (s *directStream) send(request *gatewayv1.InvokeRequest, results chan<- attemptResult) (cancel func()) {
	if s.timer == nil {
		s.silentSince = time.Now()
		s.setTimer(probeAfter, s.checkSilence)
	}
	return s.callStream.send(request, results)
}

func (s *directStream) handle(message *gatewayv1.InvokeStreamResponse) {
	s.silentSince = time.Now()
	if s.probing {
		s.probing = false
		s.checkSilence()
	}
	for _, reply := range message.Replies {
		failure := errorFromProto(reply.GetError())
		s.deliver(reply, failure)
		if endsDirectStream(failure) {
			s.backOff()
		} else if !s.retired {
			s.cooldown.Reset()
		}
	}
}

// endsDirectStream reports whether an error is specific to a node, or to the token that a stream was opened with.
func endsDirectStream(failure *Error) bool {
	return failure != nil && (causesFailover(failure) || failure.is("UNAUTHENTICATED"))
}

func (s *directStream) checkSilence() {
	switch remaining := probeAfter - time.Since(s.silentSince); {
	case len(s.pending) == 0:
		s.stopTimer()
	case remaining > 0:
		s.setTimer(remaining, s.checkSilence)
	default:
		// The timeout starts only now, so that a client that was paused does not blame the node.
		s.probe(probeTimeout)
	}
}

func (s *directStream) probe(timeout time.Duration) {
	s.probing = true
	_ = s.writer.Add(&gatewayv1.InvokeStreamRequest{WantIdentity: true}) // needless on a closed stream
	s.setTimer(timeout, func() { s.fail("no response within " + timeout.String()) })
}

// fail reports every cause as CONNECTION_LOST, so that the calls are retried on the primary stream.
func (s *directStream) fail(cause any) {
	s.backOff()
	s.failPending(connectionLost(cause))
}

func (s *directStream) backOff() {
	if !s.retired {
		s.cooldown.Start(time.Now())
		s.retire()
	}
}

func (s *directStream) retire() {
	s.retired = true
	s.closeIfUnused()
}

func (s *directStream) setTimer(delay time.Duration, fire func()) {
	s.stopTimer()
	var timer *time.Timer
	timer = time.AfterFunc(delay, func() {
		s.client.mu.Lock()
		defer s.client.mu.Unlock()
		if s.timer == timer {
			fire()
		}
	})
	s.timer = timer
}

func (s *directStream) stopTimer() {
	if s.timer != nil {
		s.timer.Stop()
		s.timer = nil
	}
}
