package callboard

import (
	"cmp"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"

	"callboard.invalid/callboard/internal/backoff"
	"callboard.invalid/callboard/pb/hostv1"
	"callboard.invalid/callboard/pb/typev1"
)

const (
	idleDelay = 50 * time.Millisecond
	// lateOperationsMax is how many operations fail with ErrSuspended. Later ones end their goroutine, which stops a
	// loop that ignores errors.
	lateOperationsMax = 1000
)

// ErrSuspended is the error of every operation after the run has left this host. Return it like any other error, so
// that the function's goroutines end. It has no effect on the run.
var ErrSuspended = errors.New("the run has left this host")

// execution is one call of a workflow function. It follows docs/workflow-protocol.md.
type execution struct {
	turn         *turn
	runningSteps atomic.Int32

	mu             sync.Mutex
	index          uint32
	lateOperations uint32
	pending        map[uint32]chan *hostv1.WorkflowResponse
	compensations  map[string]compensation
}

type compensation func(*hostv1.UndoOperation) error

type workflowRunner[In, Out any] func(*Workflow, In) (Out, error)

func (f workflowRunner[In, Out]) commit() {}

func (f workflowRunner[In, Out]) run(t *turn) (*hostv1.TurnResult, error) {
	in, err := decode[In]("input", t.frame.Payload)
	if err != nil {
		return nil, argumentUnreadable(t.Self().Type, err)
	}
	x := &execution{turn: t}
	t.execution.Store(x)
	ended := spawn(func() (*Payload, error) {
		out, err := f(&Workflow{execution: x}, in)
		if err != nil {
			return nil, err
		}
		return x.encode("result", out)
	})
	select {
	case <-ended.done:
		if t.Err() == nil {
			return x.finish(ended.value, ended.err)
		}
	case <-t.Done():
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.endSpan(nil) // a suspension is not an error
	return nil, ErrSuspended
}

func (x *execution) finish(value *Payload, cause error) (*hostv1.TurnResult, error) {
	finish := new(hostv1.WorkflowFinish)
	result := &hostv1.TurnResult{Outcome: &hostv1.TurnResult_Reply{Reply: value}}
	if cause != nil {
		x.logUnexpected("the workflow function failed", cause)
		failure, stack := describeFailure(cause)
		finish.Outcome = &hostv1.WorkflowFinish_Exception{Exception: failure}
		if declared, _ := errors.AsType[*Error](cause); declared != nil {
			finish.Outcome = &hostv1.WorkflowFinish_Failure{Failure: failure}
		}
		finish.StackTrace = stack
		result.Outcome = &hostv1.TurnResult_Error{Error: failure}
	}
	_, err := x.request(&hostv1.WorkflowRequest{Request: &hostv1.WorkflowRequest_Finish{Finish: finish}})
	return result, err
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
	return e.proto(), panicked.stack
}

// encode never fails with an *Error, so that a value that cannot be sent blocks the run instead of failing it.
func (x *execution) encode(root string, value any) (*Payload, error) {
	payload, err := encode(root, value)
	if e := checkSize(root, len(payload.GetData()), x.turn.executor.limits.GetPayloadBytesMax()); e != nil {
		return nil, errors.New(e.Message)
	}
	return cmp.Or(payload, new(Payload)), err
}

// request returns the first response that is not an instruction to compensate.
func (x *execution) request(r *hostv1.WorkflowRequest) (response *hostv1.WorkflowResponse, err error) {
	for responses := make(chan *hostv1.WorkflowResponse, 1); err == nil; {
		if err := x.send(r, responses); err != nil {
			return nil, err
		}
		select {
		case response = <-responses:
		case <-x.turn.Done():
		}
		switch {
		case x.turn.Err() != nil:
			err = ErrSuspended
		case response.GetUndo() == nil:
			return response, nil
		default:
			err = x.compensate(response.GetUndo())
		}
	}
	return nil, err
}

func (x *execution) compensate(undo *hostv1.UndoOperation) error {
	x.mu.Lock()
	run := x.compensations[undo.Of]
	x.mu.Unlock()
	if run == nil {
		return fmt.Errorf("the operation %q no longer has a compensation", undo.Of)
	}
	return run(undo)
}

// send passes the response to responses, which is nil if there is none.
func (x *execution) send(r *hostv1.WorkflowRequest, responses chan *hostv1.WorkflowResponse) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.turn.Err() != nil {
		// Each operation that was in progress may be followed by another before its goroutine ends.
		if x.lateOperations++; x.lateOperations > x.index+lateOperationsMax {
			runtime.Goexit()
		}
		return ErrSuspended
	}
	x.index++
	r.Index = x.index
	r.TurnId = x.turn.frame.TurnId
	if err := x.turn.executor.send(&hostv1.HostFrame{Frame: &hostv1.HostFrame_WorkflowRequest{WorkflowRequest: r}}); err != nil {
		return fmt.Errorf("the operation %q cannot be sent: %v", r.Name, err)
	}
	if responses != nil {
		put(&x.pending, r.Index, responses)
	}
	return nil
}

func (x *execution) deliver(response *hostv1.WorkflowResponse) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if responses := take(x.pending, response.Index); responses != nil {
		responses <- response
	}
}

// reportIdle uses two timers, because one could expire during a pause of the whole process.
func (x *execution) reportIdle(number uint32) {
	backoff.Sleep(x.turn, idleDelay)
	if backoff.Sleep(x.turn, idleDelay) {
		_ = x.send(&hostv1.WorkflowRequest{Request: &hostv1.WorkflowRequest_Idle{Idle: number}}, nil) // needless if closed
	}
}

// task is application code on its own goroutine. Its outcome is set when done is closed.
type task[T any] struct {
	done  chan struct{}
	value T
	err   error
}

func spawn[T any](f func() (T, error)) *task[T] {
	t := &task[T]{done: make(chan struct{}), err: errors.New("the code called runtime.Goexit")}
	go func() {
		defer close(t.done)
		defer func() {
			if value := recover(); value != nil {
				t.err = newPanicError(value)
			}
		}()
		t.value, t.err = f()
	}()
	return t
}
