package callboard

import (
	"bytes"
	"context"
	"fmt"
	"reflect"
	"time"

	"callboard.invalid/callboard/internal/attempts"
	"callboard.invalid/callboard/internal/branches"
	"callboard.invalid/callboard/internal/deepcopy"
	"callboard.invalid/callboard/internal/exactjson"
	"callboard.invalid/callboard/pb/hostv1"
)

// StepContext is the context of one attempt of a step or a compensation. It ends when the attempt must abort.
// It has a deadline if the step has a Timeout.
type StepContext struct {
	context.Context
	Attempt        int    // starts at 1
	IdempotencyKey string // the same for all attempts; pass it to the services that the step calls
	StepKey        string // in a compensation, the idempotency key of its step; empty in a fork of a run that release 0.2.0 stored

	writers    *writerSet
	updates    *attempts.Attempt
	checkpoint *Payload
	attempt    *stepAttempt // nil if the application has created the context
}

// Heartbeat records the step's progress, in at most 16 KiB. The next attempt reads it with [Checkpoint].
// An error gives the run a warning, and the host logs the first one of each attempt.
func (c *StepContext) Heartbeat(checkpoint any) error {
	payload, err := encodeStored("checkpoint", checkpoint, exactjson.MarshalOwn, smallValueBytesMax)
	if err == nil && c.updates != nil {
		keepZones(payload, checkpoint, reflect.TypeOf(checkpoint), smallValueBytesMax)
		c.updates.SetCheckpoint(payload)
		if loss := describeStoredLoss(payload, reflect.ValueOf(checkpoint)); loss != "" {
			c.attempt.warnOfCheckpoint(branches.FieldNotStored, loss)
		}
	} else if err != nil && c.attempt != nil {
		c.attempt.reportRejected(err)
	}
	return err
}

// Checkpoint returns the last heartbeat of the step's earlier attempts, or the zero value if there is none.
// If their host has stopped, it can be a second old.
func Checkpoint[T any](ctx *StepContext) (T, error) {
	value, err := decodeStored[T]("checkpoint", ctx.checkpoint)
	if a := ctx.attempt; a != nil && err == nil {
		a.execution.reportFields(branches.FieldNotRestored, a.checkpointLabel(), renamedFields[T](ctx.checkpoint, exactjson.LacksAny))
	} else if a != nil {
		a.warnOfCheckpoint(branches.ValueNotRestored, "does not fit its type; if a deploy has changed that type, the step may have repeated its work")
	}
	return value, err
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
	return runStep(wf, name, nil, o, body)
}

// StepWithArgument is like [StepWith], but passes an argument to body. The journal keeps a fingerprint of the argument,
// and a replay that computes another argument blocks the run. Each attempt gets a deep copy.
func StepWithArgument[A, T any](wf *Workflow, name string, argument A, o StepOptions[T], body func(*StepContext, A) (T, error)) (T, error) {
	payload, err := encodeArgument(argument)
	if err != nil {
		return *new(T), fmt.Errorf("the step %q: %w", name, err)
	}
	// The body runs later, and not in a replay, so it must not share a mutable value with the function.
	argument = deepcopy.Of(argument)
	hasChanged := func(value A) bool {
		after, _ := encodeArgument(value)
		return !bytes.Equal(after.Data, payload.Data)
	}
	return runStep(wf, name, payload, o, func(ctx *StepContext) (T, error) {
		defer func() {
			if hasChanged(argument) {
				wf.execution.warn(branches.ArgumentsChanged, fmt.Sprintf("a part of the argument of the step %q cannot be copied, and has "+
					"changed during the step, which a replay does not run; return the new value from the step", wf.prefix+name))
			}
		}()
		copied := deepcopy.Of(argument)
		result, err := body(ctx, copied)
		switch any(result).(type) {
		case nil, None, bool: // a step with another result may have used its copy to compute that
			if err == nil && hasChanged(copied) {
				wf.execution.warn(branches.ArgumentsChanged, fmt.Sprintf("the step %q has changed its copy of the argument, which the "+
					"function does not see; return the value from the step", wf.prefix+name))
			}
		}
		return result, err
	})
}

func runStep[T any](wf *Workflow, name string, argument *Payload, o StepOptions[T], body func(*StepContext) (T, error)) (T, error) {
	x := wf.execution
	step := newStep(x, &hostv1.StepOperation{Retry: o.Retry.proto(), TimeoutMs: millis(o.Timeout), Limit: o.Limit.proto(), Arguments: argument}, body)
	step.request.HasUndo = o.Undo != nil
	step.undo = func(undo *hostv1.UndoOperation) error {
		return runUndoStep(wf, undo, func(ctx *StepContext) error {
			result, err := undoneResult(undo, decodeStored[T])
			if err != nil {
				return err
			}
			return o.Undo(ctx, result)
		})
	}
	response, err := wf.perform(name, step)
	if err != nil {
		return *new(T), err
	}
	return restore[T](x, stepResult, wf.prefix+name, response.GetValue())
}

func runUndoStep(wf *Workflow, undo *hostv1.UndoOperation, body func(*StepContext) error) error {
	x := wf.execution
	step := newStep(x, new(hostv1.StepOperation), func(ctx *StepContext) (None, error) {
		ctx.StepKey = undo.IdempotencyKey
		return None{}, body(ctx)
	})
	step.request.Name, step.ctx = undo.Name, valuesOf(wf.ctx)
	_, err := x.perform(step)
	return err
}

func newStep[T any](x *execution, settings *hostv1.StepOperation, body func(*StepContext) (T, error)) *operation {
	settings.SendsUpdates = x.turn.hasUpdates()
	request := &hostv1.WorkflowRequest{Request: &hostv1.WorkflowRequest_Step{Step: settings}}
	return &operation{request: request, body: func(ctx *StepContext) (*hostv1.StepReport, error) {
		value, err := body(ctx)
		if err == nil { // otherwise the end of the attempt drops the queued values
			err = ctx.writers.close()
		}
		if err != nil {
			return nil, err
		}
		payload, err := encodeStored("result", value, exactjson.MarshalOwn, x.turn.executor.limits.GetPayloadBytesMax())
		if err == nil {
			keepZones(payload, value, reflect.TypeFor[T](), x.turn.executor.limits.GetPayloadBytesMax())
			_, err = decodeStored[T]("result", payload) // a stored result that cannot be read could not be replaced
		}
		if err != nil {
			return invalidResult(err), nil
		}
		if loss := describeStoredLoss(payload, reflect.ValueOf(&value).Elem()); loss != "" {
			x.warn(branches.FieldNotStored, fmt.Sprintf("the result of the step %q %s", request.Name, loss))
		}
		return &hostv1.StepReport{Outcome: &hostv1.StepReport_Value{Value: payload}}, nil
	}}
}
