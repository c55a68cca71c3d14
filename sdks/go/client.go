package callboard

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"callboard.invalid/callboard/internal/order"
	"callboard.invalid/callboard/pb/controlv1"
	"callboard.invalid/callboard/pb/gatewayv1"
)

// argumentBytesMax is above any node's limit. A larger message would break the stream that other calls share.
const argumentBytesMax = 4 << 20

// failoverReasons are the errors that are specific to one node.
var failoverReasons = []string{"CONNECTION_LOST", "LEASE_LOST", "NOT_OWNER", "SHUTTING_DOWN", "STORE_UNAVAILABLE"}

func causesFailover(failure *Error) bool { return slices.ContainsFunc(failoverReasons, failure.is) }

// Client calls actors through the methods of [Action]. It is safe for concurrent use, and a program needs only one.
type Client struct {
	dialer   *dialer
	conns    []*grpc.ClientConn // one for each node
	current  atomic.Int32       // the index of the node in use
	lifetime context.Context
	stop     context.CancelCauseFunc

	mu      sync.Mutex // also guards the contents of the queues and streams
	queues  map[ActorID]*order.Queue
	streams map[int32]*primaryStream
	router  router
	calls   int
}

// NewClient returns a client. It connects when the first call is made.
func NewClient(config Config) (*Client, error) {
	d, err := newDialer(config)
	if err != nil {
		return nil, err
	}
	routing, err := config.routing()
	if err != nil {
		return nil, err
	}
	c := &Client{dialer: d, queues: map[ActorID]*order.Queue{}, streams: map[int32]*primaryStream{}}
	c.router = router{client: c, enabled: routing, direct: directStreams{client: c}}
	c.lifetime, c.stop = context.WithCancelCause(context.Background())
	for _, address := range d.addresses {
		conn, err := d.dial(address)
		if err != nil {
			return nil, errors.Join(err, c.Close())
		}
		c.conns = append(c.conns, conn)
	}
	c.current.Store(rand.Int32N(int32(len(c.conns))))
	return c, nil
}

// Close closes the connections. Calls in flight fail with CANCELLED.
func (c *Client) Close() error {
	c.stop(errors.New("the client was closed"))
	for _, conn := range c.conns {
		_ = conn.Close() // fails only if it is already closed
	}
	return nil
}

// observe moves to the next node after an error that is specific to the current one.
func (c *Client) observe(node int32, failure *Error) *Error {
	if failure != nil && causesFailover(failure) {
		c.current.CompareAndSwap(node, (node+1)%int32(len(c.conns)))
	}
	return failure
}

// attempt runs an RPC once, on the current node.
func (c *Client) attempt(ctx context.Context, rpc func(context.Context, *grpc.ClientConn) error) *Error {
	node := c.current.Load()
	ctx, err := c.dialer.authorize(ctx)
	if err == nil {
		err = rpc(ctx, c.conns[node])
	}
	if err != nil && c.lifetime.Err() != nil {
		return contextError(c.lifetime, nil)
	}
	return c.observe(node, errorFromRPC(err))
}

// prepare encodes a call or message, and adds its request id and the span in ctx.
func (c *Client) prepare(ctx context.Context, to ActorID, name string, value any, opts []Option, allowed []string) (*outgoing, error) {
	to.System = c.dialer.config.System
	out, err := newOutgoing(to, name, value, opts, allowed)
	if err != nil {
		return nil, invalidCall(err)
	}
	if err := checkSize("argument", len(out.payload.GetData()), argumentBytesMax); err != nil {
		return nil, err
	}
	if out.requestID == "" {
		out.requestID = newID()
	}
	out.addTraceContext(ctx)
	return out, nil
}

// Conn returns a connection for the generated stubs of the admin APIs:
//
//	controlv1.NewSchedulesServiceClient(client.Conn())
//
// Unary methods have the retries, failover and errors of calls. An omitted request id or schedule name is generated,
// so that a retry is not applied twice. Streams are not retried. Config.System does not apply: each request names its
// own system.
func (c *Client) Conn() grpc.ClientConnInterface { return retryingConn{c} }

type retryingConn struct{ client *Client }

func (r retryingConn) Invoke(ctx context.Context, method string, request, reply any, opts ...grpc.CallOption) error {
	message, ok := request.(proto.Message)
	if !ok {
		return sdkError(codes.InvalidArgument, "INVALID_ARGUMENT", "the request of %s is not a protobuf message", method)
	}
	message, id := withRequestID(message)
	retrier := r.client.newRetrier(ctx, 0, id)
	return retrier.run(func(ctx context.Context, conn *grpc.ClientConn) error {
		return conn.Invoke(ctx, method, message, reply, opts...)
	})
}

func (r retryingConn) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	var stream grpc.ClientStream
	if failure := r.client.attempt(ctx, func(ctx context.Context, conn *grpc.ClientConn) (err error) {
		stream, err = conn.NewStream(ctx, desc, method, opts...)
		return err
	}); failure != nil {
		return nil, failure
	}
	return stream, nil
}

// withRequestID returns a copy of a request in which the idempotency key is set, if the request has one. In other
// requests, such as ListFailures and CancelCall, request_id selects an earlier call.
func withRequestID(request proto.Message) (proto.Message, string) {
	if !request.ProtoReflect().IsValid() {
		return request, ""
	}
	request = proto.Clone(request)
	var id *string
	switch r := request.(type) {
	case *controlv1.CreateScheduleRequest:
		id, r.Name = &r.RequestId, cmp.Or(r.Name, newID())
	case *controlv1.TriggerScheduleRequest:
		id = &r.RequestId
	case *controlv1.DeleteScheduleRequest:
		id = &r.RequestId
	case *gatewayv1.InvokeRequest:
		id = &r.RequestId
	case *gatewayv1.PublishRequest:
		id = &r.RequestId
	default:
		return request, ""
	}
	*id = cmp.Or(*id, newID())
	return request, *id
}
