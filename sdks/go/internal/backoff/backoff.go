// Package backoff computes exponential delays with jitter, so that clients do not all retry at the same moment.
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

	cooldownFirst, cooldownMax = time.Second, time.Minute
)

// Backoff is a sequence of delays. The zero value is its start.
type Backoff struct{ bound time.Duration }

// Next returns the next delay, which is below limit.
func (b *Backoff) Next(limit time.Duration) time.Duration {
	b.bound = min(max(2*b.bound, First), limit)
	return rand.N(b.bound)
}

// Cooldown is the growing period for which a client avoids a node that failed. The zero value is over.
type Cooldown struct {
	bound time.Duration
	until time.Time
}

// Start begins the next period.
func (c *Cooldown) Start(now time.Time) {
	c.bound = min(max(2*c.bound, cooldownFirst), cooldownMax)
	c.until = now.Add(c.bound - rand.N(c.bound/4))
}

// Over reports whether the period has ended.
func (c *Cooldown) Over(now time.Time) bool { return !now.Before(c.until) }

// Reset makes the next period the shortest.
func (c *Cooldown) Reset() { c.bound = 0 }

// Sleep waits for the delay. It returns false if ctx ends first.
func Sleep(ctx context.Context, delay time.Duration) bool {
	select {
	case <-time.After(delay):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
