package callboard

import (
	"cmp"
	"context"
	"iter"
	"time"

	"google.golang.org/grpc"

	"callboard.invalid/callboard/pb/gatewayv1"
	"callboard.invalid/callboard/pb/hostv1"
)

// messageOverheadBytes is the part of the flow control window that a message uses in addition to its data.
const messageOverheadBytes = 64

// StreamAction identifies an action that replies with any number of messages of type Out.
type StreamAction[In, Out any] struct{ actorType, name string }

// NewStreamAction declares a streaming action of an actor type.
func NewStreamAction[In, Out any](actorType, name string) StreamAction[In, Out] {
	return StreamAction[In, Out]{actorType, name}
}

// Name returns the action's name.
func (a StreamAction[In, Out]) Name() string { return a.name }

// Call returns an iterator that runs the action and yields its messages. An error is the last item. The turn has
// committed if the loop ends without one. Leaving the loop cancels the call.
//
// The timeout applies to the whole stream. The call is retried only until its first message arrives.
func (a StreamAction[In, Out]) Call(ctx context.Context, c *Client, key string, in In, opts ...Option) iter.Seq2[Out, error] {
	return func(yield func(Out, error) bool) {
		out, err := c.prepare(ctx, ActorID{Type: a.actorType, Key: key}, a.name, in, opts, callOptions)
		if err == nil {
			err = c.streamAction(ctx, out, func(payload *Payload) bool {
				message, err := decodeReply[Out](payload, nil)
				return yield(message, err) && err == nil
			})
		}
		if err != nil {
			yield(*new(Out), err)
		}
	}
}

func (c *Client) streamAction(ctx context.Context, out *outgoing, yield func(*Payload) bool) error {
	retrier := c.newRetrier(ctx, out.timeout, out.requestID)
	return retrier.run(func(ctx context.Context, conn *grpc.ClientConn) error {
		request := out.request(gatewayv1.InvokeMode_INVOKE_MODE_SYNC)
		request.CreatedAtMs, request.AgeMs, request.TimeoutMs = retrier.times()
		stream, err := gatewayv1.NewGatewayServiceClient(conn).StreamAction(ctx, &gatewayv1.StreamActionRequest{Call: request})
		for err == nil {
			var item *gatewayv1.StreamActionResponse
			item, err = stream.Recv()
			if response := cmp.Or(item.GetMessage(), item.GetEnd()); response != nil {
				retrier.committed = true
				out.deliverReplyMetadata(response.Metadata)
				if item.GetEnd() != nil || !yield(response.GetPayload()) {
					break
				}
			}
		}
		return err
	})
}

// HandleStream binds a streaming action to a function. send blocks while the reader is behind. If send returns an
// error, the turn fails and the function should return.
func HandleStream[S, In, Out any](a StreamAction[In, Out], f func(ctx *Context[S], in In, send func(Out) error) error, opts ...ActionOption) Handler[S] {
	handler := Handle(NewAction[In, None](a.actorType, a.name), func(ctx *Context[S], in In) (None, error) {
		return None{}, f(ctx, in, func(message Out) error { return ctx.failWith(ctx.sendMessage(message)) })
	}, opts...)
	handler.output, handler.definition.Streaming = descriptorOf[Out](), true
	return handler
}

func (t *turn) sendMessage(message any) error {
	if t.Err() != nil || t.frame.WindowBytes == 0 { // without a window, there is no reader
		return t.Err()
	}
	payload, err := encode("message", message)
	if err != nil {
		return err
	}
	if err := checkSize("message", len(payload.GetData()), t.executor.limits.GetPayloadBytesMax()); err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.awaitWindow(); err != nil {
		return err
	}
	t.window -= int64(len(payload.GetData())) + messageOverheadBytes
	t.renewed = time.Now()
	frame := &hostv1.TurnMessage{TurnId: t.frame.TurnId, Payload: cmp.Or(payload, new(Payload))}
	if !t.streamed {
		frame.ReplyMetadata, t.replyMetadata, t.streamed = t.replyMetadata, nil, true
	}
	return t.executor.send(&hostv1.HostFrame{Frame: &hostv1.HostFrame_Message{Message: frame}})
}

// awaitWindow requires t.mu, and releases it while it waits.
func (t *turn) awaitWindow() error {
	for t.window <= 0 && t.Err() == nil {
		if t.granted == nil {
			t.granted = make(chan struct{})
		}
		granted := t.granted
		t.mu.Unlock()
		select {
		case <-granted:
		case <-t.Done():
		}
		t.mu.Lock()
	}
	return t.Err()
}

func (t *turn) grant(bytes uint32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.window += int64(bytes)
	if t.granted != nil {
		close(t.granted)
		t.granted, t.renewed = nil, time.Now()
	}
}
