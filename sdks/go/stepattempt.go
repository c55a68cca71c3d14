package callboard

import (
	"context"
	"fmt"
	"reflect"
	"runtime"
	"slices"
	"sync"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"

	"callboard.invalid/callboard/internal/attempts"
	"callboard.invalid/callboard/internal/backoff"
	"callboard.invalid/callboard/internal/branches"
	"callboard.invalid/callboard/internal/errorchain"
	"callboard.invalid/callboard/pb/hostv1"
)

// watchDelay is how long an attempt runs before the host asks to be told when to abort it.
const watchDelay = 100 * time.Millisecond

// stopWaitMax is how long a failure after the deadline waits for the node to stop the attempt.
const stopWaitMax = 2 * time.Second

type stepBody func(*StepContext) (*hostv1.StepReport, error)

// stepAttempt runs the body of a step once. It wakes no branch, because a replay has no attempts.
type stepAttempt struct {
	execution *execution
	step      *operation
	frame     *hostv1.StepAttempt
	updates   *attempts.Attempt
	rejected  sync.Once
	reported  bool // guarded by the scheduler's lock
}

func startAttempt(x *execution, step *operation, frame *hostv1.StepAttempt) {
	identity := x.newUpdate(step.request.Name)
	identity.Attempt, identity.Retry = frame.Number, step.request.GetStep().Retry
	a := &stepAttempt{execution: x, step: step, frame: frame, updates: x.turn.executor.attempts.Add(x.turn.Context, identity)}
	x.neededBodies++
	release := sync.OnceFunc(func() {
		x.locked(func() {
			x.neededBodies--
			x.unwind()
		})
	})
	a.updates.AfterRemoval(release)
	go func() {
		defer release()
		a.run()
	}()
}

func (a *stepAttempt) run() {
	x, name := a.execution, a.step.request.Name
	ctx, span := x.turn.executor.registry.tracer.Start(a.updates.Context, x.turn.Self().Type+"/"+name)
	span.SetAttributes(attribute.Int("callboard.attempt", int(a.frame.Number)))
	bodyCtx, cancel := bodyContext(ctx, a.step)
	defer cancel()
	step := &StepContext{
		Context: bodyCtx, Attempt: int(a.frame.Number), IdempotencyKey: a.frame.IdempotencyKey, checkpoint: a.frame.Checkpoint,
		updates: a.updates, writers: &writerSet{ctx: ctx, turn: x.turn, part: name, isStep: true}, attempt: a,
	}
	defer time.AfterFunc(watchDelay, func() { x.locked(a.watch) }).Stop()
	guard(func() (*hostv1.StepReport, error) { return runStepBody(x, a.step.body, step) }, func(report *hostv1.StepReport, err error) {
		if err != nil {
			a.awaitTimeout(bodyCtx)
			if ctx.Err() == nil { // an error is the usual response to an abort
				x.logUnexpected("the step failed", err, "step", name, "attempt", a.frame.Number)
			}
			failure, stack := describeFailure(err)
			span.SetStatus(codes.Error, failure.Message)
			report = &hostv1.StepReport{Outcome: &hostv1.StepReport_Error{Error: failure}, StackTrace: stack, ErrorClass: errorchain.Encode[*Error](err)}
			x.originals.Add(report.ErrorClass, err)
		}
		span.End()
		x.locked(func() { a.updates.SetWarnings(slices.Clone(x.requests.repeated)) })
		a.updates.End(report)
		a.updates.Abort()
		x.locked(func() { a.report(report) })
	})
}

// awaitTimeout lets the node end an overdue attempt, so that its error is STEP_TIMED_OUT whichever timer fires first.
func (a *stepAttempt) awaitTimeout(body context.Context) {
	if deadline, ok := body.Deadline(); ok && time.Until(deadline) <= 0 {
		backoff.Sleep(a.updates.Context, stopWaitMax)
		a.updates.Abort()
	}
}

func (a *stepAttempt) checkpointLabel() string {
	return fmt.Sprintf("the checkpoint of the step %q", a.step.request.Name)
}

func (a *stepAttempt) warnOfCheckpoint(reason, finding string) {
	a.execution.warn(reason, a.checkpointLabel()+" "+finding)
}

// reportRejected handles the error of a heartbeat, which a body can easily ignore.
func (a *stepAttempt) reportRejected(err error) {
	a.rejected.Do(func() {
		a.execution.logUnexpected("the checkpoint was not stored", err, "step", a.step.request.Name)
		a.warnOfCheckpoint(branches.FieldNotStored, "was not stored (see the host's log), so another attempt would repeat its work")
	})
}

func (a *stepAttempt) watch() {
	if a.reported {
		return
	}
	x := a.execution
	request := &hostv1.WorkflowRequest{Name: a.step.request.Name, Request: &hostv1.WorkflowRequest_Watch{Watch: new(hostv1.WorkflowEmpty)}}
	_ = x.requests.send(request, func(response *hostv1.WorkflowResponse) { // after the turn, an update gets the stop instead
		if stop, ok := response.Response.(*hostv1.WorkflowResponse_StopWithinMs); ok {
			a.updates.Abort()
			time.AfterFunc(fromMillis(stop.StopWithinMs), func() { x.locked(func() { a.report(new(hostv1.StepReport)) }) })
		}
	})
}

// report sends the first report in the turn, and any other as an update. It requires the scheduler's lock.
func (a *stepAttempt) report(report *hostv1.StepReport) {
	x := a.execution
	// In the turn, an error from the abort at the end of a drain would count as a failed attempt.
	if a.reported || x.turn.Err() != nil || x.turn.executor.attempts.IsClosed() {
		a.updates.UpdateNow()
		return
	}
	a.reported = true
	request := &hostv1.WorkflowRequest{Name: a.step.request.Name, Request: &hostv1.WorkflowRequest_Report{Report: report}}
	handle := func(response *hostv1.WorkflowResponse) {
		if report.Outcome != nil {
			a.updates.Remove()
		}
		x.onResponse(a.step, response)
	}
	if err := x.requests.send(request, handle); err != nil && report.GetError() != nil {
		// The error may be too large, or have metadata that is not UTF-8. On a closed session, this fails too.
		request.Request = &hostv1.WorkflowRequest_Report{Report: invalidResult(err)}
		_ = x.requests.send(request, handle)
	}
}

func invalidResult(err error) *hostv1.StepReport {
	return &hostv1.StepReport{Outcome: &hostv1.StepReport_InvalidResult{InvalidResult: clip(err.Error(), errorBytesMax)}}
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
