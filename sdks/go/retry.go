package callboard

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"callboard.invalid/callboard/internal/backoff"
)

const (
	// retryDurationMax is half of the time for which a node remembers a request id.
	retryDurationMax = 5 * time.Minute
	// replyGrace is how long a client waits beyond its timeout for the node's error.
	replyGrace = 500 * time.Millisecond
	// clockSkewMax is how much earlier than the client a node may see a deadline expire.
	clockSkewMax = 100 * time.Millisecond
	// contextDelayMax is how long after its deadline a context may take to end.
	contextDelayMax = 50 * time.Millisecond
)

// retrier decides whether and when one request is sent again.
type retrier struct {
	client            *Client
	ctx               context.Context
	requestID         string
	started, deadline time.Time
	backoff           backoff.Backoff
	last              *Error // of the previous attempt
	mayHaveRun        bool   // an earlier attempt has an unknown outcome
	committed         bool   // the caller has received data, so the request cannot be repeated
}

func (c *Client) newRetrier(ctx context.Context, timeout time.Duration, requestID string) retrier {
	now := time.Now()
	deadline := now.Add(cmp.Or(timeout, c.dialer.config.Timeout))
	if given, ok := ctx.Deadline(); ok && (timeout == 0 || given.Before(deadline)) {
		deadline = given
	}
	return retrier{client: c, ctx: ctx, requestID: requestID, started: now, deadline: deadline}
}

// times returns the values of created_at_ms, age_ms and timeout_ms for the next attempt.
func (r *retrier) times() (int64, *uint64, uint32) {
	// The monotonic clock stops while the machine sleeps, and the node must reject a retry that is too old.
	age := max(time.Since(r.started), time.Since(r.started.Round(0)))
	return r.started.UnixMilli(), new(uint64(age.Milliseconds())), max(1, millis32(time.Until(r.deadline)))
}

// next returns the delay before the next attempt, or the request's final error.
func (r *retrier) next(failure *Error) (time.Duration, error) {
	remaining := time.Until(r.deadline)
	// gRPC's own timeout errors do not say whether a retry is safe.
	bareTimeout := failure.Retry == RetryNever && (failure.is("DEADLINE_EXCEEDED") || failure.is("CANCELLED"))
	switch {
	case r.ctx.Err() != nil && !failure.FromActor:
		return 0, r.final(contextError(r.ctx, r.last))
	case bareTimeout && remaining < clockSkewMax:
		return 0, r.final(deadlineExceeded(r.last))
	case failure.is("CONNECTION_LOST") && remaining <= 0:
		return 0, r.final(deadlineExceeded(failure))
	}
	// Near the deadline, the delay is shortened to leave time for one more attempt.
	delay := max(min(r.backoff.Next(backoffLimit(failure)), max(remaining/2, backoff.First)), failure.RetryAfter)
	if failure.Retry == RetryNever || r.committed || failure.RetryAfter >= remaining || time.Since(r.started)+delay > retryDurationMax {
		return 0, r.final(r.withEarlierAttempts(failure))
	}
	r.last = failure
	r.mayHaveRun = r.mayHaveRun || failure.Retry == RetrySameID
	return delay, nil
}

func backoffLimit(failure *Error) time.Duration {
	if failure.Code == codes.Unavailable && !failure.FromActor {
		return backoff.ReconnectMax
	}
	return backoff.RejectedMax
}

// withEarlierAttempts corrects a refusal, which describes only the last attempt. An action's own error needs no
// correction, because the actor has checked the request id.
func (r *retrier) withEarlierAttempts(failure *Error) *Error {
	if !r.mayHaveRun || failure.FromActor || failure.Retry == RetrySameID {
		return failure
	}
	own := *failure
	own.Message = "an earlier attempt may have run, so a retry needs the same idempotency key; the last attempt failed: " +
		own.Message
	if own.Retry == RetrySafe {
		own.Retry = RetrySameID
	}
	return &own
}

// final copies the error, because all calls on a broken stream share one.
func (r *retrier) final(failure *Error) error {
	own := *failure
	own.RequestID = r.requestID
	// The node, or the client's own timer, may notice the context's deadline just before the context does.
	if deadline, ok := r.ctx.Deadline(); ok && own.is("DEADLINE_EXCEEDED") && !time.Now().Before(deadline) {
		select {
		case <-r.ctx.Done():
			own.cause = context.Cause(r.ctx)
		case <-time.After(contextDelayMax):
		}
	}
	return &own
}

// run repeats an RPC until it succeeds or fails finally.
func (r *retrier) run(rpc func(context.Context, *grpc.ClientConn) error) error {
	ctx, cancel := context.WithDeadline(r.ctx, r.deadline.Add(replyGrace))
	defer cancel()
	defer context.AfterFunc(r.client.lifetime, cancel)()
	for time.Now().Before(r.deadline) {
		failure := r.client.attempt(ctx, rpc)
		if failure == nil {
			return nil
		}
		delay, err := r.next(failure)
		if err != nil {
			return err
		}
		if !backoff.Sleep(ctx, delay) {
			return r.final(contextError(ctx, r.last))
		}
	}
	return r.final(deadlineExceeded(r.last))
}
