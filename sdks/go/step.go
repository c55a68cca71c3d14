package callboard

import (
	"context"
	"reflect"
	"runtime"
	"slices"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"

	"callboard.invalid/callboard/pb/hostv1"
)

// watchDelay is how long an attempt runs before the host asks to be told when to abort it.
const watchDelay = 100 * time.Millisecond

// StepContext is the context of one attempt of a step or a compensation. It ends when the attempt must abort.
type StepContext struct {
	context.Context
	Attempt        int    // starts at 1
	IdempotencyKey string // the same for all attempts; pass it to the services that the step calls

	writers *writerSet
}

// StepOptions are the settings of a step with the result type T. Zero means the node's default.
type StepOptions[T any] struct {
	Retry   RetryPolicy
	Timeout time.Duration // of each attempt
	Limit   *Limit        // from which each attempt needs a permit
	// Undo compensates the step. The result is nil if the step failed, but may have taken effect.
	Undo func(ctx *StepContext, result *T) error
}

// Step runs body and stores its result. An [Error] from body fails the step. Any other error or a panic is retried.
func Step[T any](wf *Workflow, name string, body func(*StepContext) (T, error)) (T, error) {
	return StepWith(wf, name, StepOptions[T]{}, body)
}

// StepWith is like [Step], but has settings.
func StepWith[T any](wf *Workflow, name string, o StepOptions[T], body func(*StepContext) (T, error)) (T, error) {
	x := wf.execution
	step := &hostv1.StepOperation{Retry: o.Retry.proto(), TimeoutMs: millis(o.Timeout), Limit: o.Limit.proto()}
	request := &hostv1.WorkflowRequest{Request: &hostv1.WorkflowRequest_Step{Step: step}, HasUndo: o.Undo != nil}
	response, err := wf.request(name, request, func(undo *hostv1.UndoOperation) error {
		first, err := x.request(&hostv1.WorkflowRequest{Name: undo.Name, Request: &hostv1.WorkflowRequest_Step{Step: new(hostv1.StepOperation)}})
		if err == nil {
			_, err = runAttempts(x, undo.Name, first, func(ctx *StepContext) (None, error) {
				result, err := undoneResult[T](undo)
				if err == nil {
					err = o.Undo(ctx, result)
				}
				return None{}, err
			})
		}
		return err
	})
	if err == nil {
		response, err = runAttempts(x, request.Name, response, body)
	}
	return operationResult[T](checkResponse(response, err))
}

func runAttempts[T any](x *execution, name string, response *hostv1.WorkflowResponse, body func(*StepContext) (T, error)) (_ *hostv1.WorkflowResponse, err error) {
	for response.GetAttempt() != nil {
		report := x.attempt(name, response.GetAttempt(), func(ctx *StepContext) (*hostv1.StepReport, error) {
			value, err := body(ctx)
			if err == nil { // otherwise the end of the attempt drops the queued values
				err = ctx.writers.close()
			}
			if err != nil {
				return nil, err
			}
			payload, err := x.encode("result", value)
			if err == nil {
				_, err = decode[T]("result", payload) // a stored result that cannot be read would block the run
			}
			if err != nil {
				return &hostv1.StepReport{Outcome: &hostv1.StepReport_InvalidResult{InvalidResult: clip(err.Error(), errorBytesMax)}}, nil
			}
			return &hostv1.StepReport{Outcome: &hostv1.StepReport_Value{Value: payload}}, nil
		})
		response, err = x.request(&hostv1.WorkflowRequest{Name: name, Request: &hostv1.WorkflowRequest_Report{Report: report}})
	}
	return response, err
}

type stepBody func(*StepContext) (*hostv1.StepReport, error)

func (x *execution) attempt(name string, attempt *hostv1.StepAttempt, body stepBody) *hostv1.StepReport {
	ctx, span := x.turn.executor.registry.tracer.Start(x.turn.Context, x.turn.Self().Type+"/"+name)
	defer span.End()
	span.SetAttributes(attribute.Int("callboard.attempt", int(attempt.Number)))
	ctx, abort := context.WithCancel(ctx)
	defer abort()
	step := &StepContext{ctx, int(attempt.Number), attempt.IdempotencyKey, &writerSet{ctx: ctx, turn: x.turn, part: name, isStep: true}}
	running := spawn(func() (*hostv1.StepReport, error) { return runStepBody(x, body, step) })
	stop := make(chan *hostv1.WorkflowResponse, 1)
	var graceEnded <-chan time.Time
	for watch := time.After(watchDelay); ; {
		select {
		case <-watch: // on a closed session, the turn ends instead
			_ = x.send(&hostv1.WorkflowRequest{Name: name, Request: &hostv1.WorkflowRequest_Watch{Watch: new(hostv1.WorkflowEmpty)}}, stop)
		case response := <-stop:
			abort()
			graceEnded = time.After(fromMillis(response.GetStopWithinMs()))
		case <-graceEnded:
			span.SetStatus(codes.Error, "the attempt was aborted")
			return new(hostv1.StepReport)
		case <-x.turn.Done():
			return nil
		case <-running.done:
			if running.err == nil {
				return running.value
			}
			if ctx.Err() == nil { // an error is the usual response to an abort
				x.logUnexpected("the step failed", running.err, "step", name, "attempt", attempt.Number)
			}
			failure, stack := describeFailure(running.err)
			span.SetStatus(codes.Error, failure.Message)
			return &hostv1.StepReport{Outcome: &hostv1.StepReport_Error{Error: failure}, StackTrace: stack}
		}
	}
}

//go:noinline
func runStepBody(x *execution, body stepBody, ctx *StepContext) (*hostv1.StepReport, error) {
	x.runningSteps.Add(1)
	defer x.runningSteps.Add(-1)
	return body(ctx)
}

// isInsideStep searches the call stack, because a step's closure uses the same handle as a parallel branch.
func (x *execution) isInsideStep() bool {
	var stack [128]uintptr
	return x.runningSteps.Load() > 0 && slices.ContainsFunc(stack[:runtime.Callers(0, stack[:])], func(pc uintptr) bool {
		f := runtime.FuncForPC(pc)
		return f != nil && f.Entry() == reflect.ValueOf(runStepBody).Pointer()
	})
}
