package callboard

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/codes"

	"callboard.invalid/callboard/internal/batch"
	"callboard.invalid/callboard/pb/hostv1"
)

// heartbeatInterval is the minimum time between the heartbeats of a turn, unless its timeout is very short.
const heartbeatInterval = time.Second

// run is shared by the consecutive turns of one actor that arrived in one frame.
type run struct {
	frame  *hostv1.TurnRun
	runner runner // nil if the host does not have the type
	tags   map[string]string

	started   time.Time // when the first turn started
	succeeded bool      // the previous turn has replied, and has not deleted the actor
}

// begin reports whether the next turn may start. Only a conditional turn can be skipped.
func (r *run) begin(next *hostv1.Turn) bool {
	if r.started.IsZero() {
		r.started = time.Now()
	}
	within := time.Duration(next.StartWithinMs) * time.Millisecond
	mayStart := within == 0 || r.succeeded && time.Since(r.started) <= within
	r.succeeded = false
	return mayStart
}

// turn is one execution of an action, from its arrival to its result.
type turn struct {
	context.Context
	cancel   context.CancelCauseFunc
	executor *executor
	run      *run
	frame    *hostv1.Turn
	arrived  time.Time
	readOnly bool

	execution atomic.Pointer[execution] // set once a workflow function runs

	mu            sync.Mutex
	started       bool
	sealed        bool      // the action has returned
	answered      bool      // the result was sent
	renewed       time.Time // the start of the current timeout period
	lastHeartbeat time.Time
	failure       error      // see failWith
	span          trace.Span // nil before the start and after the result

	tags, replyMetadata map[string]string
	workflow            *hostv1.Workflow
	piped               *Payload

	calls      map[uint32]chan *hostv1.TurnCallResult
	callCount  uint32
	readCount  uint32
	writeCount uint32
	writers    *writerSet // nil until the action opens a stream

	window   int64
	granted  chan struct{} // not nil while a message waits for the window
	streamed bool
}

func (t *turn) timeout() time.Duration { return fromMillis(t.frame.TimeoutMs) }

// execute runs the turn and sends its result, even if the action panics or ends its goroutine.
func (t *turn) execute() {
	var result *hostv1.TurnResult
	var err error
	defer func() {
		if value := recover(); value != nil {
			err = newPanicError(value)
		} else if result == nil && err == nil {
			err = newPanicError("the action called runtime.Goexit")
		}
		t.finish(result, err)
		t.cancel(nil)
	}()
	if t.run.begin(t.frame) {
		t.start()
	} else {
		t.cancel(nil)
	}
	switch {
	case t.Err() != nil:
		err = t.Err()
	case t.run.runner == nil:
		err = unknownAction("this host does not run the actor type %q", t.Self().Type)
	default:
		result, err = t.run.runner.run(t)
	}
}

func (t *turn) start() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.started, t.renewed, t.tags = true, time.Now(), maps.Clone(t.run.tags)
	t.startSpan()
	if t.renewed.Sub(t.arrived) > sweepInterval {
		t.executor.sendAlive(t.frame.TurnId) // the time in the queue does not count
	}
}

// seal collects the reply and side effects of an action that returned without an error.
func (t *turn) seal(reply any, streaming bool) (_ *hostv1.TurnResult, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.sealed = true
	payload := t.piped
	switch {
	case t.failure != nil:
		err = t.failure
	case len(t.workflow.GetTimers()) > 0 && t.executor.nodeMinor < minorWithTimers:
		err = sdkError(codes.FailedPrecondition, "PROTOCOL_VERSION", "the node does not support named timers; upgrade the node")
	case len(t.workflow.GetLog()) > 0 && t.executor.nodeMinor < minorWithQueries:
		err = sdkError(codes.FailedPrecondition, "PROTOCOL_VERSION", "the node does not support logs; upgrade the node")
	case t.workflow.GetNext() == nil:
		payload, err = encode("reply", reply)
	case streaming:
		err = errors.New("a streaming action cannot pipe or forward")
	}
	if payload == nil {
		payload = new(Payload)
	}
	result := &hostv1.TurnResult{Outcome: &hostv1.TurnResult_Reply{Reply: payload}, Workflow: t.workflow}
	if !maps.Equal(t.tags, t.run.tags) {
		result.Tags = &hostv1.Tags{Values: t.tags}
	}
	return result, err
}

// finish sends the result. The next turn sees this turn's changes only if the node is told about them.
func (t *turn) finish(result *hostv1.TurnResult, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.sealed = true
	if t.answered { // it has timed out
		return
	}
	if err == nil {
		if err = t.answer(result); err == nil {
			t.run.runner.commit()
			t.run.tags = t.tags
			t.run.succeeded = !result.GetWorkflow().GetDelete()
			return
		}
	}
	if _, panicked := err.(panicError); t.Err() != nil && !panicked || err == batch.ErrClosed {
		t.answerFailure(&hostv1.TurnResult{Outcome: &hostv1.TurnResult_Cancelled{Cancelled: new(hostv1.Cancelled)}})
	} else {
		result = failureResult(err, t.Logger)
		t.recordCrash(err, result)
		t.answerFailure(result)
	}
}

// answerFailure replaces a result that cannot be sent, such as one whose metadata is not UTF-8. It requires t.mu.
func (t *turn) answerFailure(result *hostv1.TurnResult) {
	if err := t.answer(result); err != nil && err != batch.ErrClosed {
		t.replyMetadata = nil
		_ = t.answer(failureResult(err, t.Logger)) // fails only on a closed session
	}
	t.answered = true
	t.endSpan(result)
}

// answer requires t.mu.
func (t *turn) answer(result *hostv1.TurnResult) error {
	if err := cmp.Or(
		checkSize("reply", len(result.GetReply().GetData()), t.executor.limits.GetPayloadBytesMax()),
		checkSize("state", len(result.GetState().GetData()), t.executor.limits.GetStateBytesMax()),
	); err != nil {
		return err
	}
	result.TurnId, result.ReplyMetadata = t.frame.TurnId, t.replyMetadata
	err := t.executor.send(&hostv1.HostFrame{Frame: &hostv1.HostFrame_Result{Result: result}})
	if t.answered = err == nil; t.answered {
		t.endSpan(result)
	}
	return err
}

// sweep enforces the timeout of a running turn. It returns true if a queued turn needs a heartbeat.
func (t *turn) sweep(now time.Time) (needsHeartbeat bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch elapsed := now.Sub(t.renewed); {
	case t.answered || t.timeout() == 0 || t.granted != nil:
	case !t.started && elapsed >= t.timeout()/3:
		t.renewed = now
		return true
	case elapsed >= t.timeout():
		// A goroutine cannot be stopped. The actor's next turn on this host waits until the action returns.
		failure := sdkError(codes.DeadlineExceeded, "DEADLINE_EXCEEDED",
			"the turn exceeded its timeout of %v; its changes are discarded", t.timeout())
		t.cancel(failure)
		t.answerFailure(failureResult(failure, t.Logger))
	}
	return false
}

// interrupt handles CancelTurn. The node's timer may expire just before the host's own.
func (t *turn) interrupt() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.started && t.Err() == nil && t.granted == nil && t.timeout() > 0 && time.Since(t.renewed) > t.timeout()*9/10 {
		t.Logger().Error("the node cancelled a turn that reached its timeout", "timeout", t.timeout())
	}
	t.cancel(errors.New("the node cancelled the turn"))
}
