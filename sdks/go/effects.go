package callboard

import (
	"crypto/sha256"
	"fmt"

	"callboard.invalid/callboard/pb/hostv1"
)

// modify records a change that is committed with the turn.
func (t *turn) modify(change func()) {
	if t.readOnly {
		panic("callboard: the read-only action " + t.frame.Action + " cannot have side effects")
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.sealed {
		// A panic would end the process, because the caller is a goroutine that the action left running.
		t.Logger().Error("a side effect was requested after the action had returned; it is ignored")
		return
	}
	change()
}

func (t *turn) editWorkflow(edit func(*hostv1.Workflow)) {
	t.modify(func() {
		if t.workflow == nil {
			t.workflow = new(hostv1.Workflow)
		}
		edit(t.workflow)
	})
}

func (t *turn) addEffect(to ActorID, name string, value any, opts []Option, allowed []string, add func(*hostv1.Workflow, *outgoing)) {
	if out, err := t.prepare(to, name, value, opts, allowed); t.failWith(err) == nil {
		t.editWorkflow(func(w *hostv1.Workflow) { add(w, out) })
	}
}

// failWith makes the turn fail with err, even if the action ignores it. It returns err, which may be nil.
func (t *turn) failWith(err error) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.failure == nil {
		t.failure = err
	}
	return err
}

// prepare encodes a call or message from this turn, with the turn's trace context.
func (t *turn) prepare(to ActorID, name string, value any, opts []Option, allowed []string) (*outgoing, error) {
	to.System = t.Self().System
	out, err := newOutgoing(to, name, value, opts, allowed)
	if err != nil {
		return nil, fmt.Errorf("cannot send to %q: %w", name, err)
	}
	if err := checkSize("argument", len(out.payload.GetData()), t.executor.limits.GetPayloadBytesMax()); err != nil {
		return nil, err
	}
	t.propagateTrace(&out.options)
	return out, nil
}

func (out *outgoing) effect() *hostv1.Effect {
	return &hostv1.Effect{
		Target: out.target, Action: out.name, Payload: out.payload,
		DelayMs: out.delayMs, DueAtMs: out.dueAtMs, Metadata: out.metadata,
	}
}

// readIndexFirst is the call index of a turn's first query or log read. Reads are counted separately, because a repeated
// turn may read a different number of pages. That must not change the request ids of its other calls.
const readIndexFirst = 1_000_000

// startCall sends a nested call, or a query or log read.
func (t *turn) startCall(to ActorID, action string, in any, opts []Option, isRead bool) (<-chan *hostv1.TurnCallResult, error) {
	if t.Err() != nil {
		return nil, t.failWith(t.Err())
	}
	out, err := t.prepare(to, action, in, opts, requestOptions)
	if err != nil {
		return nil, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	index, count := t.callCount, &t.callCount
	if isRead {
		index, count = readIndexFirst+t.readCount, &t.readCount
	}
	call := &hostv1.TurnCall{
		TurnId: t.frame.TurnId, CallIndex: index, Target: out.target, Action: action, Payload: out.payload,
		TimeoutMs: millis32(out.timeout), Metadata: out.metadata, RequestId: out.requestID,
	}
	// A saga retries a crashed step with a new request id but the same key. All SDKs derive the same ids from that key.
	if key, self := t.frame.Metadata[sagaKeyEntry], t.Self(); key != "" && call.RequestId == "" {
		digest := sha256.Sum256([]byte(self.System + "/" + self.String()))
		call.RequestId = fmt.Sprintf("%s/%d-%x", key, call.CallIndex, digest[:4])
	}
	return t.sendCall(call, count)
}

// sendCall increments count if the call is sent. It requires t.mu.
func (t *turn) sendCall(call *hostv1.TurnCall, count *uint32) (<-chan *hostv1.TurnCallResult, error) {
	if err := t.executor.send(&hostv1.HostFrame{Frame: &hostv1.HostFrame_Call{Call: call}}); err != nil {
		return nil, err
	}
	result := make(chan *hostv1.TurnCallResult, 1)
	put(&t.calls, call.CallIndex, result)
	*count++
	return result, nil
}

func (t *turn) awaitCall(pending <-chan *hostv1.TurnCallResult) (*Payload, error) {
	select {
	case result := <-pending:
		return replyOf(result)
	case <-t.Done():
		// The call's outcome is unknown, so the action must not commit as if the call had failed.
		return nil, t.failWith(t.Err())
	}
}

func replyOf(result *hostv1.TurnCallResult) (*Payload, error) {
	if failure := errorFromProto(result.GetError()); failure != nil {
		return nil, failure
	}
	return result.GetReply(), nil
}

func (t *turn) completeCall(result *hostv1.TurnCallResult) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if pending := take(t.calls, result.CallIndex); pending != nil {
		pending <- result
	}
}
