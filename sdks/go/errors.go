package callboard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"google.golang.org/genproto/googleapis/rpc/code"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/anypb"

	"callboard.invalid/callboard/pb/typev1"
)

// errorBytesMax limits the message and the stack trace of a failed turn.
const errorBytesMax = 8000

// Retry says whether a failed call may be sent again.
type Retry int

// The values of Retry.
const (
	RetryNever  Retry = iota // a retry cannot help
	RetrySafe                // the call had no effect
	RetrySameID              // the call may have run; retry it only with the same idempotency key
)

// Error is the error of a failed call. An action returns one, possibly wrapped, to reject a call deliberately. Any
// other error from an action counts as a crash.
type Error struct {
	Code          codes.Code
	Reason        string // a stable identifier, such as MAILBOX_FULL
	Message       string
	Retry         Retry
	RetryAfter    time.Duration
	Metadata      map[string]string
	Details       []*anypb.Any
	FromActor     bool              // the action failed; otherwise Callboard rejected or lost the call
	Crashed       bool              // the action panicked or returned an undeclared error
	RequestID     string            // the idempotency key of the client's call
	ReplyMetadata map[string]string // set by the action before it failed

	classified bool // FromActor is authoritative, because the error comes from a node or the SDK
	cause      error

	isCancellation bool // a workflow's operation has failed because a run was cancelled
}

// Errorf returns an error with which an action rejects a call. As in [fmt.Errorf], the verb %w wraps a cause. The caller
// receives the text of the cause.
func Errorf(code codes.Code, reason, format string, args ...any) *Error {
	formatted := fmt.Errorf(format, args...)
	e := &Error{Code: code, Reason: reason, Message: formatted.Error(), cause: errors.Unwrap(formatted)}
	if _, wrapsSeveral := formatted.(interface{ Unwrap() []error }); wrapsSeveral {
		e.cause = formatted
	}
	return e
}

// Unwrap returns the error's cause in this process, such as the cause of a cancelled context, or nil.
func (e *Error) Unwrap() error {
	if e == nil {
		return nil
	}
	return e.cause
}

// WithRetry returns a copy of the error that requests a retry after the delay. 0 leaves the delay to the retry policy.
func (e *Error) WithRetry(delay time.Duration) *Error {
	again := *e
	again.Retry, again.RetryAfter = RetrySafe, delay
	return &again
}

// Error returns the reason and the message.
func (e *Error) Error() string { return e.Reason + ": " + e.Message }

// Is matches an *Error with the same reason, [context.Canceled] and [context.DeadlineExceeded].
func (e *Error) Is(target error) bool {
	if other, ok := target.(*Error); ok {
		return other != nil && e.Reason == other.Reason
	}
	return target == context.Canceled && (e.Code == codes.Canceled || e.Reason == "OPERATION_STOPPED" || e.isCancellation) ||
		target == context.DeadlineExceeded && e.Code == codes.DeadlineExceeded
}

// GRPCStatus makes [status.Code] work for the error.
func (e *Error) GRPCStatus() *status.Status { return status.New(e.Code, e.Error()) }

// Reason returns the reason of the [Error] in err's chain, or "".
func Reason(err error) string {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Reason
	}
	return ""
}

// is reports whether Callboard itself, and not an action, gave the reason.
func (e *Error) is(reason string) bool { return e.Reason == reason && !e.FromActor }

func sdkError(code codes.Code, reason, format string, args ...any) *Error {
	e := Errorf(code, reason, format, args...)
	e.classified = true
	return e
}

func invalidCall(cause error) *Error {
	return sdkError(codes.InvalidArgument, "INVALID_ARGUMENT", "%w; nothing was sent", cause)
}

func connectionLost(cause any) *Error {
	e := sdkError(codes.Unavailable, "CONNECTION_LOST", "the connection to the node failed: %v", cause)
	e.Retry = RetrySameID
	return e
}

func deadlineExceeded(last *Error) *Error {
	e := sdkError(codes.DeadlineExceeded, "DEADLINE_EXCEEDED",
		"no reply within the timeout; the action may have run, so retry only with the same idempotency key")
	if last != nil {
		e.Message += "; the last attempt failed: " + last.Error()
	}
	e.Retry = RetrySameID
	return e
}

// contextError returns the error for a call whose context has ended.
func contextError(ctx context.Context, last *Error) *Error {
	if ctx.Err() == context.DeadlineExceeded {
		e := deadlineExceeded(last)
		e.cause = context.Cause(ctx)
		return e
	}
	return sdkError(codes.Canceled, "CANCELLED", "the call was cancelled and may have run: %w", context.Cause(ctx))
}

// checkSize returns an error if size exceeds a limit other than 0.
func checkSize(what string, size int, limit uint32) *Error {
	if limit == 0 || size <= int(limit) {
		return nil
	}
	e := sdkError(codes.InvalidArgument, "PAYLOAD_TOO_LARGE",
		"the %s has %d bytes, and the limit is %d; split the data, or store it elsewhere", what, size, limit)
	if what == "state" {
		e.Code, e.Reason = codes.FailedPrecondition, "STATE_TOO_LARGE"
	}
	e.Metadata = map[string]string{"size": strconv.Itoa(size), "limit": fmt.Sprint(limit)}
	return e
}

var retries = map[typev1.Retry]Retry{typev1.Retry_RETRY_SAFE: RetrySafe, typev1.Retry_RETRY_SAME_ID: RetrySameID}

func errorFromProto(e *typev1.CallError) *Error {
	if e == nil {
		return nil
	}
	return &Error{
		Code: codes.Code(e.Code), Reason: e.Reason, Message: e.Message, Retry: retries[e.Retry],
		RetryAfter: fromMillis(e.RetryAfterMs), Metadata: e.Metadata, Details: e.Details, FromActor: e.FromActor,
		Crashed: e.Crashed, ReplyMetadata: e.ReplyMetadata, classified: true,
	}
}

func (e *Error) proto() *typev1.CallError {
	return &typev1.CallError{
		Code: int32(cmp.Or(e.Code, codes.Unknown)), Reason: cmp.Or(e.Reason, "ACTION_ERROR"),
		Message: clip(e.Message, errorBytesMax), Retry: typev1.Retry_RETRY_NEVER + typev1.Retry(e.Retry),
		RetryAfterMs: millis32(e.RetryAfter), Metadata: e.Metadata, Details: e.Details,
		FromActor: e.FromActor, Crashed: e.Crashed,
	}
}

// errorFromRPC converts the error of a gRPC call or stream.
func errorFromRPC(err error) *Error {
	if e, ok := err.(*Error); ok || err == nil {
		return e
	}
	if err == io.EOF {
		return connectionLost("the node closed the stream")
	}
	s := status.Convert(err)
	e := sdkError(s.Code(), code.Code(s.Code()).String(), "%s", s.Message())
	if s.Code() == codes.Unavailable {
		e = connectionLost(s.Message())
	}
	for _, detail := range s.Proto().GetDetails() {
		info, retry := new(errdetails.ErrorInfo), new(errdetails.RetryInfo)
		switch {
		case detail.UnmarshalTo(info) == nil && info.Domain == "callboard.io":
			e.Reason, e.Message, e.Metadata = info.Reason, s.Message(), info.Metadata
			e.Retry = retries[typev1.Retry(typev1.Retry_value[take(e.Metadata, "retry")])]
			e.FromActor, e.Crashed = take(e.Metadata, "from_actor") == "true", take(e.Metadata, "crashed") == "true"
		case detail.UnmarshalTo(retry) == nil:
			e.RetryAfter = retry.RetryDelay.AsDuration()
		default:
			e.Details = append(e.Details, detail)
		}
	}
	return e
}

// take removes an entry from a map and returns its value.
func take[K comparable, V any](entries map[K]V, key K) V {
	value := entries[key]
	delete(entries, key)
	return value
}
