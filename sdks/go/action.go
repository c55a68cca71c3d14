package callboard

import (
	"context"
	"sync"

	"google.golang.org/grpc/codes"

	"callboard.invalid/callboard/pb/gatewayv1"
	"callboard.invalid/callboard/pb/hostv1"
)

// Action identifies an action with the argument type In and the reply type Out. Hosts and callers share it.
//
// Methods that take a [Client] are for code outside actors. Methods that take a [Turn] are for actions. The key of a
// named type or a pool is "".
type Action[In, Out any] struct{ actorType, name string }

// NewAction declares an action of an actor type.
func NewAction[In, Out any](actorType, name string) Action[In, Out] {
	return Action[In, Out]{actorType, name}
}

// Name returns the action's name.
func (a Action[In, Out]) Name() string { return a.name }

func (a Action[In, Out]) target(key string) ActorID { return ActorID{Type: a.actorType, Key: key} }

// Call runs the action and returns its reply. It retries with the same request id until the timeout.
func (a Action[In, Out]) Call(ctx context.Context, c *Client, key string, in In, opts ...Option) (Out, error) {
	pending, err := c.start(ctx, a.target(key), a.name, in, opts, gatewayv1.InvokeMode_INVOKE_MODE_SYNC)
	if err != nil {
		return *new(Out), err
	}
	response, err := pending.wait()
	return decodeReply[Out](response.GetPayload(), err)
}

// Start is like Call, but does not wait. Calls from one client to one actor run in the order in which they started.
func (a Action[In, Out]) Start(ctx context.Context, c *Client, key string, in In, opts ...Option) Pending[Out] {
	pending, err := c.start(ctx, a.target(key), a.name, in, opts, gatewayv1.InvokeMode_INVOKE_MODE_SYNC)
	if err != nil {
		return failedCall[Out](err)
	}
	wait := sync.OnceValues(func() (Out, error) {
		response, err := pending.wait()
		return decodeReply[Out](response.GetPayload(), err)
	})
	go wait() // retries must not depend on when the caller waits
	return Pending[Out]{wait}
}

// Receipt confirms that a node has accepted a one-way call.
type Receipt struct {
	RequestID string
	Durable   bool   // the call is stored, and survives any crash
	Schedule  string // for a delayed call, the schedule that will make it
}

// Send makes a one-way call, and returns once a node has accepted it. [After] or [At] delays the call.
func (a Action[In, Out]) Send(ctx context.Context, c *Client, key string, in In, opts ...Option) (Receipt, error) {
	pending, err := c.start(ctx, a.target(key), a.name, in, opts, gatewayv1.InvokeMode_INVOKE_MODE_ASYNC)
	if err != nil {
		return Receipt{}, err
	}
	response, err := pending.wait()
	return Receipt{pending.request.RequestId, response.GetDurable(), response.GetSchedule()}, err
}

// Ask makes a nested call and waits for the reply. If the turn runs again, the call is not applied twice.
//
// The node recognises a repeated call by its position among the turn's calls. An action must therefore start its calls
// in a fixed order: not from several goroutines, and not while ranging over a map. See [Action.StartAsk].
func (a Action[In, Out]) Ask(t Turn, key string, in In, opts ...Option) (Out, error) {
	return a.StartAsk(t, key, in, opts...).Wait()
}

// StartAsk is like Ask, but does not wait, so that nested calls can run concurrently.
func (a Action[In, Out]) StartAsk(t Turn, key string, in In, opts ...Option) Pending[Out] {
	result, err := t.current().startCall(a.target(key), a.name, in, opts, false)
	if err != nil {
		return failedCall[Out](err)
	}
	return Pending[Out]{sync.OnceValues(func() (Out, error) { return decodeReply[Out](t.current().awaitCall(result)) })}
}

// Tell makes a one-way call when the turn commits. [After] or [At] delays the call. An invalid call fails the turn.
func (a Action[In, Out]) Tell(t Turn, key string, in In, opts ...Option) {
	t.current().addEffect(a.target(key), a.name, in, opts, tellOptions, func(w *hostv1.Workflow, out *outgoing) {
		w.Effects = append(w.Effects, out.effect())
	})
}

// SetTimer sets or replaces a named timer, which calls this action of the turn's own actor once. Pass [After] or [At].
func (a Action[In, Out]) SetTimer(t Turn, name string, in In, opts ...Option) {
	if self := t.current().Self(); self.Type != a.actorType {
		panic("callboard: a timer of " + self.Type + " cannot call an action of " + a.actorType)
	}
	t.current().addEffect(ActorID{}, a.name, in, opts, timerOptions, func(w *hostv1.Workflow, out *outgoing) {
		out.target = nil
		w.Timers = append(w.Timers, &hostv1.TimerChange{Name: name, Call: out.effect()})
	})
}

// Pipe calls this action when the turn commits, and makes its reply the reply to the turn's caller. The results are
// placeholders for the action to return:
//
//	return Ship.Pipe(ctx, key, parcel)
func (a Action[In, Out]) Pipe(t Turn, key string, in In, opts ...Option) (Out, error) {
	t.current().addEffect(a.target(key), a.name, in, opts, pipeOptions, func(w *hostv1.Workflow, out *outgoing) {
		w.Next = &hostv1.Workflow_Pipe{Pipe: &hostv1.NextCall{Target: out.target, Action: a.name}}
		t.current().piped = out.payload
	})
	return *new(Out), nil
}

// Forward is like Pipe, but passes on the turn's own argument.
func (a Action[In, Out]) Forward(t Turn, key string, opts ...Option) (Out, error) {
	t.current().addEffect(a.target(key), a.name, nil, opts, pipeOptions, func(w *hostv1.Workflow, out *outgoing) {
		w.Next = &hostv1.Workflow_Forward{Forward: &hostv1.NextCall{Target: out.target, Action: a.name}}
		t.current().piped = nil
	})
	return *new(Out), nil
}

// Pending is a call that has started.
type Pending[Out any] struct{ wait func() (Out, error) }

// Wait waits for the call's result. It may be called more than once.
func (p Pending[Out]) Wait() (Out, error) { return p.wait() }

func failedCall[Out any](err error) Pending[Out] {
	return Pending[Out]{func() (Out, error) { return *new(Out), err }}
}

func decodeReply[Out any](payload *Payload, err error) (Out, error) {
	if err != nil {
		return *new(Out), err
	}
	reply, err := decode[Out]("reply", payload)
	if err != nil {
		return *new(Out), sdkError(codes.Internal, "REPLY_UNREADABLE", "the action ran, but its reply cannot be read: %w", err)
	}
	return reply, nil
}
