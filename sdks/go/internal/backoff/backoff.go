// Package backoff computes exponential delays with full jitter, so that clients do not all retry at the same moment.
package backoff

import (
	"context"
	"math/rand/v2"
	"time"
)

const (
	// First is the upper bound of the first delay.
	First = 50 * time.Millisecond
	// ReconnectMax is the longest delay after a node was unavailable.
	ReconnectMax = 300 * time.Millisecond
	// RejectedMax is the longest delay after a node rejected a request.
	RejectedMax = 5 * time.Second
)

// Backoff is a sequence of delays. The zero value is its start.
type Backoff struct{ bound time.Duration }

// Next returns the next delay, which is below limit.
func (b *Backoff) Next(limit time.Duration) time.Duration {
	b.bound = min(max(2*b.bound, First), limit)
	return rand.N(b.bound)
}

// Sleep waits for the delay. It returns false if ctx ends first.
func Sleep(ctx context.Context, delay time.Duration) bool {
	select {
	case <-time.After(delay):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
