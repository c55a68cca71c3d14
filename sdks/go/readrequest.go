package callboard

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"callboard.invalid/callboard/internal/backoff"
	"callboard.invalid/callboard/pb/gatewayv1"
)

// readRequest is a query, or a read of a log or a resumable stream. Any node accepts it, so it is
// neither routed nor ordered with an actor's calls.
type readRequest struct {
	target   ActorID
	name     string
	argument any
	opts     []Option
}

func resultUnreadable(cause error) error {
	return sdkError(codes.Internal, "REPLY_UNREADABLE", "the result cannot be read: %w", cause)
}

// call uses a unary RPC, so that a large page does not delay the replies on the shared stream.
func (r *readRequest) call(ctx context.Context, c *Client) (*Payload, error) {
	out, err := c.prepare(ctx, r.target, r.name, r.argument, r.opts, readOptions)
	if err != nil {
		return nil, err
	}
	request := out.request(gatewayv1.InvokeMode_INVOKE_MODE_SYNC)
	var response *gatewayv1.InvokeResponse
	retrier := c.newRetrier(ctx, out.timeout, out.requestID)
	err = retrier.run(func(ctx context.Context, conn *grpc.ClientConn) (err error) {
		request.CreatedAtMs, request.AgeMs, request.TimeoutMs = retrier.times()
		response, err = gatewayv1.NewGatewayServiceClient(conn).Invoke(ctx, request)
		return err
	})
	return response.GetPayload(), err
}

func (r *readRequest) ask(t Turn) (*Payload, error) {
	result, err := t.current().startCall(r.target, r.name, r.argument, r.opts, true)
	if err != nil {
		return nil, err
	}
	return t.current().awaitCall(result)
}

// watch passes the messages of a live stream to yield until it returns false. It encodes the argument again for each
// subscription, so yield can set the position at which to resume.
func (r *readRequest) watch(ctx context.Context, c *Client, yield func(*Payload) bool) error {
	var delays backoff.Backoff
	var deadline time.Time
	for established := false; ; {
		out, err := c.prepare(ctx, r.target, r.name, r.argument, r.opts, readOptions)
		if err != nil {
			return err
		}
		if established || deadline.IsZero() {
			deadline = time.Now().Add(cmp.Or(out.timeout, c.dialer.config.Timeout))
		}
		stream := liveStream{out: out, timeout: time.Until(deadline), yield: yield}
		failure := c.attempt(ctx, stream.receive)
		if failure == nil {
			return nil
		}
		if stream.received {
			established, delays = true, backoff.Backoff{}
		}
		delay := max(delays.Next(backoffLimit(failure)), failure.RetryAfter)
		tokenExpired := stream.received && failure.is("UNAUTHENTICATED") && c.dialer.config.TokenFunc != nil
		// A proxy that resets an open stream causes a bare INTERNAL or CANCELLED.
		reset := stream.received && (failure.is("INTERNAL") || failure.is("CANCELLED"))
		resumable := failure.Retry != RetryNever || tokenExpired || reset || failure.is("DEADLINE_EXCEEDED")
		if ctx.Err() == nil && (!resumable || !established && delay >= time.Until(deadline)) {
			return failure
		}
		if !backoff.Sleep(ctx, delay) {
			return contextError(ctx, nil)
		}
		c.dialer.config.Logger.Debug("resuming a live query, log or stream", "name", r.name, "error", failure)
	}
}

// liveStream is one subscription of a live query or a followed log.
type liveStream struct {
	out      *outgoing
	timeout  time.Duration // for the first message
	yield    func(*Payload) bool
	received bool
}

// receive returns nil if the caller leaves its loop.
func (s *liveStream) receive(ctx context.Context, conn *grpc.ClientConn) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timer := time.AfterFunc(s.timeout+replyGrace, func() { cancel(connectionLost("no reply within the timeout")) })
	defer timer.Stop()
	request := s.out.request(gatewayv1.InvokeMode_INVOKE_MODE_SYNC)
	request.CreatedAtMs, request.AgeMs, request.TimeoutMs = time.Now().UnixMilli(), new(uint64), max(1, millis32(s.timeout))
	stream, err := gatewayv1.NewGatewayServiceClient(conn).StreamAction(ctx, &gatewayv1.StreamActionRequest{Call: request})
	for err == nil {
		var item *gatewayv1.StreamActionResponse
		if item, err = stream.Recv(); item.GetEnd() != nil {
			// Only an action's stream ends. Subscribing again would repeat the action forever.
			return sdkError(codes.FailedPrecondition, "INVALID_QUERY", "%s is an action, not a query", s.out.name)
		}
		if message := item.GetMessage(); message != nil {
			timer.Stop()
			if s.received = true; !s.yield(message.GetPayload()) {
				return nil
			}
		}
	}
	if timedOut, ok := context.Cause(ctx).(*Error); ok {
		return timedOut
	}
	return err
}
