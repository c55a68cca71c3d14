package callboard

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"reflect"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"

	"callboard.invalid/callboard/internal/backoff"
	"callboard.invalid/callboard/internal/branches"
	"callboard.invalid/callboard/internal/errorchain"
	"callboard.invalid/callboard/internal/exactjson"
	"callboard.invalid/callboard/internal/sourcecheck"
	"callboard.invalid/callboard/pb/hostv1"
	"callboard.invalid/callboard/pb/typev1"
)

const (
	idleDelay = 50 * time.Millisecond
	// lateOperationsMax is how many operations fail after a suspension or a cancellation. Later ones end their
	// goroutine, which stops a loop that ignores errors.
	lateOperationsMax = 1000
)

// ErrSuspended is the error of every operation after the run has left this host. Return it like any other error, so
// that the function's goroutines end. It has no effect on the run.
var ErrSuspended = errors.New("the run has left this host")

// execution is one call of a workflow function. It follows docs/workflow-protocol.md.
type execution struct {
	turn         *turn
	scheduler    *branches.Scheduler
	findings     sourcecheck.Findings
	runningSteps atomic.Int32
	finishing    atomic.Bool
	finished     chan turnOutcome
	restored     sync.Map // from each *error that errors.As has constructed to its operation's *Error
	originals    errorchain.Originals

	// The scheduler's lock guards these fields.
	requests      requestTable
	unread        unreadErrors
	failures      unreadFailures
	compensations map[string]compensation
	patches       map[string]*promise[bool]
	refusals      map[*branches.Thread]uint32
	unstarted     map[*operation]bool // the steps that have a nonce, and no response yet
	neededBodies  int                 // the running attempts whose result the run may still store
	mayMiss       bool                // the host has reported that the function is idle, and has handed over nothing since

	end *hostv1.WorkflowRequest // the request with which the function has ended or restarted
}

type turnOutcome struct {
	result *hostv1.TurnResult
	err    error
}

type compensation func(*hostv1.UndoOperation) error

type workflowRunner[In, Out any] struct {
	function  func(*Workflow, In) (Out, error)
	findings  func() sourcecheck.Findings
	hasSource bool
}

func (r workflowRunner[In, Out]) commit() {}

func (r workflowRunner[In, Out]) run(t *turn) (*hostv1.TurnResult, error) {
	in, err := decode[In]("input", t.frame.Payload)
	if err != nil {
		return nil, argumentUnreadable(t.Self().Type, err)
	}
	x := &execution{turn: t, finished: make(chan turnOutcome, 1)}
	x.scheduler = branches.New(&x.requests)
	x.requests = requestTable{turn: t, scheduler: x.scheduler}
	defer t.executor.attempts.Hold()() // the execution may start an attempt during a drain
	x.findings = r.findings()
	context.AfterFunc(t.Context, x.close)
	root := new(branches.Branch)
	call := func() (*Payload, error) {
		if !r.hasSource && t.frame.Execution.GetAlwaysReplays() {
			x.warn(branches.SourceNotChecked, "the host cannot check what the steps capture, because it lacks its source; "+
				"build it on this machine, without -trimpath")
		}
		x.reportFields(branches.FieldIgnored, "the input", renamedFields[In](t.frame.Payload, exactjson.LacksNothing))
		out, err := r.function(&Workflow{execution: x, branch: root}, in)
		if err != nil {
			return nil, err
		}
		payload, err := x.encode("result", out)
		if err == nil {
			x.reportLoss(branches.ResultNotStored, "the result of the child "+t.Self().Type, payload, reflect.ValueOf(&out).Elem())
		}
		return payload, err
	}
	x.locked(func() {
		t.execution.Store(x) // before this, an idle check would find the function idle; the node repeats it
		x.scheduler.Start(nil, root, func() { guard(call, x.finish) })
	})
	select {
	case outcome := <-x.finished:
		if t.Err() == nil {
			return outcome.result, outcome.err
		}
	case <-t.Done():
	}
	x.close() // before a drain stops waiting for this execution
	t.mu.Lock()
	defer t.mu.Unlock()
	t.endSpan(nil) // a suspension is not an error
	return nil, ErrSuspended
}

// close releases the goroutines after the end of the turn, and reports the single attempts that can no longer start.
func (x *execution) close() {
	x.locked(func() {
		x.unwind()
		for o := range x.unstarted {
			update := x.newUpdate(o.request.Name)
			update.Unstarted = o.request.GetStep().Nonce
			x.turn.executor.attempts.Post(update)
		}
		clear(x.unstarted)
	})
}

// unwind releases the goroutines after the end of the turn. It first waits for the running steps, because deferred
// functions and error handlers could change the values that those have captured. It requires the scheduler's lock.
func (x *execution) unwind() {
	if x.turn.Err() != nil && x.neededBodies == 0 {
		x.scheduler.Close()
	}
}

func (x *execution) locked(f func()) {
	x.scheduler.Lock()
	defer x.scheduler.Unlock()
	f()
}

func (x *execution) warn(reason, message string) {
	x.locked(func() { x.requests.Notice(reason, message, false) })
}

// finish ends the turn with the outcome of the function, or with an earlier panic of a branch.
func (x *execution) finish(value *Payload, cause error) {
	if x.finishing.CompareAndSwap(false, true) {
		guard(func() (*hostv1.TurnResult, error) { return x.reportEnd(value, cause) }, func(result *hostv1.TurnResult, err error) {
			x.finished <- turnOutcome{result, err}
		})
	}
}

func (x *execution) reportEnd(value *Payload, cause error) (*hostv1.TurnResult, error) {
	finish := new(hostv1.WorkflowFinish)
	result := &hostv1.TurnResult{Outcome: &hostv1.TurnResult_Reply{Reply: value}}
	if cause != nil && x.turn.Err() == nil {
		cause = x.operationErrorOf(cause)
		x.logUnexpected("the workflow function failed", cause)
		failure, stack := describeFailure(cause)
		finish.Outcome = &hostv1.WorkflowFinish_Exception{Exception: failure}
		if declared, _ := errors.AsType[*Error](cause); declared != nil {
			finish.Outcome = &hostv1.WorkflowFinish_Failure{Failure: failure}
			finish.ErrorClass = errorchain.Encode[*Error](cause)
		}
		finish.StackTrace = stack
		result.Outcome = &hostv1.TurnResult_Error{Error: failure}
	}
	_, err := x.perform(&operation{request: &hostv1.WorkflowRequest{Request: &hostv1.WorkflowRequest_Finish{Finish: finish}}})
	return result, err
}

// errorOf returns the error of a response. It wraps the application's own errors.
func (x *execution) errorOf(response *hostv1.WorkflowResponse) error {
	failure := errorFromProto(response.GetError())
	if failure == nil {
		return nil
	}
	failure.isCancellation = failure.Reason == "RUN_CANCELLED"
	failure.cause = errorchain.Decode(response.ErrorClass, errorchain.Owner{
		Outer: failure, Original: x.originals.Of(response.ErrorClass), Unrelated: ErrSuspended,
		Restored:  func(own error) { x.restored.Store(&own, failure) },
		Warn:      func(message string) { x.warn(branches.ErrorNotRestored, message) },
		Unmatched: func(message string) { x.warn(branches.ErrorUnmatched, message) },
	})
	return failure
}

// operationErrorOf replaces an error that the function has extracted from an operation's error, so that it fails the run.
func (x *execution) operationErrorOf(err error) error {
	if _, isDeclared := errors.AsType[*Error](err); !isDeclared {
		for own, failure := range x.restored.Range {
			if errorchain.Contains(err, *own.(*error)) {
				return failure.(*Error)
			}
		}
	}
	return err
}

// logUnexpected logs the error of a function or a step, unless it is an *Error.
func (x *execution) logUnexpected(message string, err error, details ...any) {
	if declared, _ := errors.AsType[*Error](err); declared != nil {
		return
	}
	details = append(details, "error", clip(fmt.Sprint(err), errorBytesMax))
	if panicked, ok := errors.AsType[panicError](err); ok {
		details = append(details, "stack", panicked.stack)
	}
	x.turn.executor.logger.With("type", x.turn.Self().Type, "key", x.turn.Key()).Error(message, details...)
}

// describeFailure converts the error of a function or a step. The error of an operation stays unchanged.
func describeFailure(err error) (_ *typev1.CallError, stack string) {
	e, _ := errors.AsType[*Error](err)
	if e == nil {
		e = &Error{Code: codes.Internal, Message: fmt.Sprint(err), FromActor: true, Crashed: true}
	} else if !e.classified {
		e = classify(err)
	}
	panicked, _ := errors.AsType[panicError](err)
	failure := e.proto()
	failure.Message = errorchain.RedactMessage(failure.Message, err)
	return failure, panicked.stack
}

// encode never fails with an *Error, so that a value that cannot be sent blocks the run instead of failing it.
func (x *execution) encode(root string, value any) (*Payload, error) {
	payload, err := encode(root, value)
	if e := checkSize(root, len(payload.GetData()), x.turn.executor.limits.GetPayloadBytesMax()); e != nil {
		return nil, errors.New(e.Message)
	}
	return cmp.Or(payload, new(Payload)), err
}

// enter calls f with the scheduler's lock, if the calling goroutine may use the workflow. The name is that of the
// operation, and empty for the end of the function or a restart.
func (x *execution) enter(name string, f func(*branches.Thread) error) error {
	if x.isInsideStep() {
		return fmt.Errorf("the operation %q is inside a step, which a replay does not run", name)
	}
	t := x.scheduler.Enter()
	defer x.scheduler.Unlock()
	if x.turn.Err() == nil {
		if !x.scheduler.HasWoken(t) {
			x.requests.losers.suspect = x.requests.losers.outlasting
		}
		if x.scheduler.CheckWakeUp(t, name != "" && x.turn.hasUpdates()) {
			err := f(t)
			if err == ErrSuspended {
				x.unwind()
				x.scheduler.Await(t)
			}
			return err
		}
	}
	x.unwind()
	x.scheduler.Await(t) // while steps are running, or the run is blocked
	if x.scheduler.Interrupt(t) && x.mayMiss {
		x.mayMiss = false
		update := x.newUpdate(cmp.Or(name, "the end of the function"))
		update.Missed = true
		x.turn.executor.attempts.Post(update)
	}
	x.countRefusal(nil)
	return ErrSuspended
}

// countRefusal counts an operation of a cancelled goroutine, or with nil, an operation after the suspension.
func (x *execution) countRefusal(t *branches.Thread) {
	// Each operation that was in progress may be followed by another before its goroutine ends.
	if put(&x.refusals, t, x.refusals[t]+1); x.refusals[t] > x.requests.index+lateOperationsMax {
		runtime.Goexit()
	}
}

func (x *execution) newUpdate(name string) *hostv1.StepUpdate {
	frame := x.turn.frame.Execution
	return &hostv1.StepUpdate{Run: x.turn.run.frame.Actor, Token: frame.GetToken(), Execution: frame.GetNumber(), Name: name}
}

// await waits for the first of the events.
func (x *execution) await(events ...*branches.Event) error {
	return x.enter("Wait", func(t *branches.Thread) error {
		if !x.scheduler.Await(t, events...) {
			return ErrSuspended
		}
		return nil
	})
}

// perform returns the first outcome that is not an instruction to compensate.
func (x *execution) perform(o *operation) (*hostv1.WorkflowResponse, error) {
	for {
		if err := x.enter(o.request.Name, func(t *branches.Thread) error { return x.exchange(t, o) }); err != nil {
			return nil, err
		}
		undo := o.response.GetUndo()
		if undo == nil {
			return o.response, nil
		}
		var compensate compensation
		x.locked(func() { compensate = x.compensations[undo.Of] })
		if compensate == nil {
			return nil, fmt.Errorf("the operation %q no longer has a compensation", undo.Of)
		}
		if err := compensate(undo); err != nil {
			return nil, err
		}
	}
}

// exchange sends an operation, and waits until it has a response.
func (x *execution) exchange(t *branches.Thread, o *operation) error {
	if o.branch != nil { // a branch may use the handle of its parent
		o.branch = cmp.Or(t.Branch, o.branch)
	}
	if o.isCancelled() {
		o.response = o.stopped()
		x.requests.checkCleanup(t, o)
		if o.request.GetRaceBranch() == "" {
			x.countRefusal(t)
		}
		return nil
	}
	if o.request.HasUndo {
		put(&x.compensations, o.request.Name, o.undo)
	}
	if step := o.request.GetStep(); step.GetRetry().GetAttemptsMax() == 1 && x.turn.hasUpdates() {
		step.Nonce = rand.Text()
		put(&x.unstarted, o, true)
	}
	o.owner, o.ended = t.Branch, branches.Event{}
	x.requests.checkLosers(o)
	x.requests.checkHandle(o)
	if o.request.GetFinish() != nil || o.request.GetRestart() != nil {
		x.requests.Settled() // the node must learn of cancelled operations first
		x.end = o.request
		x.reportUnread()
	}
	err := x.requests.send(o.request, func(response *hostv1.WorkflowResponse) { x.onResponse(o, response) })
	if err == nil && !x.requests.await(t, o) {
		return ErrSuspended
	}
	if !o.request.Shielded {
		t.Stopped = o.isCancelled() && o.response.GetError() != nil
	}
	return err
}

func (x *execution) deliver(response *hostv1.WorkflowResponse) {
	x.locked(func() {
		if handle := take(x.requests.handlers, response.Index); handle != nil && x.turn.Err() == nil {
			handle(response)
		}
	})
}

func (x *execution) onResponse(o *operation, response *hostv1.WorkflowResponse) {
	x.mayMiss = false
	delete(x.unstarted, o)
	if attempt := response.GetAttempt(); attempt != nil {
		startAttempt(x, o, attempt)
		return
	}
	x.scheduler.Enqueue(func() {
		x.mayMiss = false // the answer to an idle check may have been queued first
		if x.scheduler.HasBranchOutside() {
			x.requests.losers.outlasting = x.requests.index
		}
		x.requests.complete(o, response)
	})
}

func (x *execution) checkIdle(check *hostv1.WorkflowIdleCheck) {
	answer := &hostv1.WorkflowRequest{Request: &hostv1.WorkflowRequest_Idle{Idle: check.Number}}
	if check.Quick {
		x.locked(func() {
			x.scheduler.Enqueue(func() {
				x.reportUnread() // stopped branches still clean up after the function's end
				x.requests.post(answer)
			})
		})
	} else {
		go x.reportIdle(answer)
	}
}

// reportIdle uses two timers, because one could expire during a pause of the whole process.
func (x *execution) reportIdle(answer *hostv1.WorkflowRequest) {
	backoff.Sleep(x.turn, idleDelay)
	found := branches.Idleness{Busy: true}
	for found.Busy && backoff.Sleep(x.turn, idleDelay) {
		x.locked(func() { found = x.scheduler.Idleness() })
	}
	if found.ForeignWait != "" {
		answer.ForeignWait = &hostv1.ForeignWait{Description: clip(found.ForeignWait, errorBytesMax), Uncertain: found.Uncertain}
	}
	x.locked(func() {
		x.scheduler.Enqueue(func() {
			x.mayMiss = x.turn.hasUpdates()
			x.unread.report(x)
			x.requests.watch.checkSuspension(&x.requests)
			x.requests.post(answer)
		})
	})
}
