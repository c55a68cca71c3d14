package callboard

import (
	"context"
	"time"
)

// deadlineSkewMax is how long before an attempt's deadline an abort counts as its timeout. The node's timer starts first.
const deadlineSkewMax = 250 * time.Millisecond

// valuesOf returns a context that has only the values of ctx, which may be nil.
func valuesOf(ctx context.Context) context.Context {
	if ctx == nil {
		return nil
	}
	return context.WithoutCancel(ctx)
}

// contextWithValues adds the values of [Workflow.WithContext] to the context of an attempt.
type contextWithValues struct {
	context.Context
	values context.Context
}

func (c contextWithValues) Value(key any) any {
	if value := c.Context.Value(key); value != nil {
		return value
	}
	return c.values.Value(key)
}

// bodyContext returns the context for the body of a step, with the step's values and its deadline.
func bodyContext(attempt context.Context, step *operation) (context.Context, context.CancelFunc) {
	if step.ctx != nil {
		attempt = contextWithValues{attempt, valuesOf(step.ctx)}
	}
	timeout := fromMillis(step.request.GetStep().TimeoutMs)
	if timeout <= 0 {
		return attempt, func() {}
	}
	deadline := time.Now().Add(timeout)
	ctx, cancel := context.WithDeadline(valuesOf(attempt), deadline)
	context.AfterFunc(attempt, func() {
		if time.Until(deadline) > deadlineSkewMax {
			cancel()
		}
	})
	return ctx, cancel
}
