package callboard

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"

	"google.golang.org/grpc/codes"

	"callboard.invalid/callboard/pb/hostv1"
)

// readChecksMax is how many turns of each read-only action are checked for state changes. The check costs a decoding.
const readChecksMax = 100

// runner runs the actions of one run on their state.
type runner interface {
	// run runs a turn and returns its successful result.
	run(*turn) (*hostv1.TurnResult, error)
	// commit keeps the state of the last turn, whose result was sent.
	commit()
}

type boundAction[S any] struct {
	Handler[S]
	readChecks atomic.Int32
}

type typedRunner[S any] struct {
	actions map[string]*boundAction[S]
	state   stateCell[S]
}

func (r *typedRunner[S]) commit() { r.state.commit() }

func (r *typedRunner[S]) run(t *turn) (*hostv1.TurnResult, error) {
	if t.frame.Action == "$check" {
		return &hostv1.TurnResult{Outcome: &hostv1.TurnResult_Reply{Reply: new(Payload)}}, r.state.check()
	}
	action := r.actions[t.frame.Action]
	if action == nil {
		return nil, unknownAction("actor type %s has no action %q; it has %v", t.Self().Type, t.frame.Action, slices.Sorted(maps.Keys(r.actions)))
	}
	t.readOnly = t.frame.ReadOnly || action.definition.ReadOnly
	state, err := r.state.open(t.readOnly)
	if err != nil {
		return nil, err
	}
	ctx := &Context[S]{turn: t, State: state}
	reply, err := action.invoke(ctx)
	if err == nil {
		err = t.closeWriters()
	}
	if err != nil {
		return nil, err
	}
	result, err := t.seal(reply, action.definition.Streaming)
	switch {
	case err != nil:
	case !t.readOnly:
		result.State, err = r.state.stage(ctx.State, t.Logger)
	case action.readChecks.Load() < readChecksMax:
		action.readChecks.Add(1)
		if path := r.state.changedPath(ctx.State); path != "" {
			action.readChecks.Store(readChecksMax)
			t.Logger().Warn("a read-only action changed the state; the change is discarded", "path", path)
		}
	}
	return result, err
}

// notRunError means that the host could not start the action.
type notRunError struct {
	code   codes.Code
	reason string
	error
}

func (e notRunError) Unwrap() error { return e.error }

func unknownAction(format string, args ...any) error {
	return notRunError{codes.NotFound, "UNKNOWN_ACTION", fmt.Errorf(format, args...)}
}

func argumentUnreadable(action string, cause error) error {
	return notRunError{codes.InvalidArgument, "INVALID_ARGUMENT_PAYLOAD", fmt.Errorf("the argument of %s cannot be read: %w", action, cause)}
}

func stateUnreadable(cause error) error {
	return notRunError{codes.Internal, "STATE_UNREADABLE", fmt.Errorf("the stored state cannot be read: %w", cause)}
}

// panicError is a recovered panic.
type panicError struct{ value, stack string }

func newPanicError(value any) error {
	return panicError{fmt.Sprint(value), clip(string(debug.Stack()), errorBytesMax)}
}

func (e panicError) Error() string { return "panic: " + e.value }

// failureResult converts the error of a turn, and logs it unless the action declared it.
func failureResult(err error, logger func() *slog.Logger) *hostv1.TurnResult {
	failure := classify(err)
	result := &hostv1.TurnResult{Outcome: &hostv1.TurnResult_Error{Error: failure.proto()}}
	if failure.Crashed || !failure.FromActor {
		details := []any{"reason", failure.Reason, "error", clip(failure.Message, errorBytesMax)}
		if panicked, ok := errors.AsType[panicError](err); ok {
			result.StackTrace = panicked.stack
			details = append(details, "stack", panicked.stack)
		}
		logger().Error("the turn failed", details...)
	}
	return result
}

// classify attributes an error to the action, to a crash, or to Callboard.
func classify(err error) *Error {
	if e, ok := err.(notRunError); ok {
		return sdkError(e.code, e.reason, "%v; nothing was run", e.error)
	}
	found, _ := errors.AsType[*Error](err)
	if found == nil || found.is("INVALID_ARGUMENT_PAYLOAD") || found.is("REPLY_UNREADABLE") {
		// Sprint survives an Error method that panics, such as that of a nil pointer.
		message := oneLine(fmt.Sprint(err)) + "; the turn is discarded"
		return &Error{Code: codes.Internal, Reason: "ACTION_ERROR", Message: message, FromActor: true, Crashed: true}
	}
	e := *found
	if err != error(found) { // keep the context that the action has wrapped around the error
		e.Message = strings.Replace(fmt.Sprint(err), found.Error(), found.Message, 1)
	}
	switch {
	case !e.classified || e.FromActor:
		e.FromActor = true
	// The rejection of a nested call must not look like a rejection of the turn's own call.
	case e.Code == codes.InvalidArgument && e.Reason != "PAYLOAD_TOO_LARGE":
		e.Code, e.FromActor, e.Crashed, e.Retry = codes.Internal, true, true, RetryNever
	case e.is("UNKNOWN_ACTION") || e.is("STATE_UNREADABLE"):
		e.FromActor, e.Crashed, e.Retry = true, true, RetryNever
	}
	return &e
}
