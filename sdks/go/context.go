package callboard

import (
	"cmp"
	"log/slog"
	"maps"
	"time"

	"callboard.invalid/callboard/pb/hostv1"
)

const (
	principalEntry = "callboard-principal"
	sagaKeyEntry   = "callboard-key"
)

// Context is the first parameter of an action. As a [context.Context], it is cancelled when the turn is cancelled,
// times out or ends. It has no deadline, because heartbeats extend the timeout.
//
// Its methods are safe for concurrent use. Side effects panic in a read-only action. After the action has returned,
// they are logged and ignored.
type Context[S any] struct {
	*turn
	// State is this turn's copy of the state. Changes are committed if the action returns without an error.
	State *S
}

// Turn is a *[Context] with any state type.
type Turn interface {
	WriterContext
	current() *turn
}

func (t *turn) current() *turn { return t }

// Self returns the actor's id.
func (t *turn) Self() ActorID { return actorID(t.run.frame.Actor) }

// Key returns the actor's key.
func (t *turn) Key() string { return t.run.frame.Actor.GetKey() }

// Caller returns the actor that made the call, if an actor made it.
func (t *turn) Caller() (ActorID, bool) { return actorID(t.frame.Caller), t.frame.Caller != nil }

// RequestID returns the call's id, which is the same in every attempt.
func (t *turn) RequestID() string { return t.frame.RequestId }

// IdempotencyKey returns a key for external systems. Unlike the request id, it stays the same when a saga retries a step.
func (t *turn) IdempotencyKey() string {
	return cmp.Or(t.frame.Metadata[sagaKeyEntry], t.frame.RequestId)
}

// Attempt returns how often the call has been sent to a host, starting at 1.
func (t *turn) Attempt() int { return int(t.frame.Attempt) }

// CreatedAt returns the time of the caller's first attempt.
func (t *turn) CreatedAt() time.Time { return time.UnixMilli(t.frame.CreatedAtMs) }

// Epoch returns the epoch of the actor's shard. Together with Revision, it is a fencing token.
func (t *turn) Epoch() uint64 { return t.run.frame.Epoch }

// Revision returns the revision that the actor has if this turn commits.
func (t *turn) Revision() uint64 { return t.frame.Revision }

// Now returns the current time. Unlike [time.Now], it follows the clock of a test node.
func (t *turn) Now() time.Time { return time.Now().Add(fromMillis(t.run.frame.ClockOffsetMs)) }

// Metadata returns a copy of the call's metadata.
func (t *turn) Metadata() map[string]string {
	entries := maps.Clone(t.frame.Metadata)
	delete(entries, principalEntry)
	return entries
}

// Principal returns the authenticated identity of the original caller, such as "key:web", or "".
func (t *turn) Principal() string {
	if name := t.frame.Metadata[principalEntry]; name != "anonymous" {
		return name
	}
	return ""
}

// Timer returns the name of the timer that made the call, or "".
func (t *turn) Timer() string { return t.frame.Metadata["callboard-timer"] }

// Channel returns the channel that delivered the argument, or "".
func (t *turn) Channel() string { return t.frame.Metadata["callboard-channel"] }

// Logger returns the host's logger, with attributes that identify the turn.
func (t *turn) Logger() *slog.Logger {
	return t.executor.logger.With("type", t.Self().Type, "key", t.Key(), "action", t.frame.Action, "attempt", t.frame.Attempt)
}

// Heartbeat restarts the turn's timeout. It is cheap to call often.
func (t *turn) Heartbeat() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.renewed = time.Now()
	interval := heartbeatInterval
	if t.timeout() > 0 {
		interval = min(interval, t.timeout()/3)
	}
	if !t.answered && t.renewed.Sub(t.lastHeartbeat) >= interval {
		t.lastHeartbeat = t.renewed
		t.executor.sendAlive(t.frame.TurnId)
	}
}

// SetReplyMetadata adds an entry to the metadata that the caller receives with the reply or error.
func (t *turn) SetReplyMetadata(name, value string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	put(&t.replyMetadata, name, value)
}

// Tags returns a copy of the actor's tags.
func (t *turn) Tags() map[string]string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.tags)
}

// SetTag sets a tag of the actor.
func (t *turn) SetTag(name, value string) { t.modify(func() { put(&t.tags, name, value) }) }

// DeleteTag removes a tag of the actor.
func (t *turn) DeleteTag(name string) { t.modify(func() { delete(t.tags, name) }) }

// Broadcast publishes a message to a channel when the turn commits. An invalid message fails the turn.
func (t *turn) Broadcast(channel string, message any, opts ...Option) {
	t.addEffect(ActorID{}, channel, message, opts, broadcastOptions, func(w *hostv1.Workflow, out *outgoing) {
		w.Broadcasts = append(w.Broadcasts, &hostv1.Broadcast{Channel: channel, Payload: out.message(), Metadata: out.metadata})
	})
}

// CancelTimer cancels a named timer, if it exists. See [Action.SetTimer].
func (t *turn) CancelTimer(name string) {
	t.editWorkflow(func(w *hostv1.Workflow) { w.Timers = append(w.Timers, &hostv1.TimerChange{Name: name}) })
}

// Checkpoint saves the state of a [Snapshot] actor with this turn.
func (t *turn) Checkpoint() { t.editWorkflow(func(w *hostv1.Workflow) { w.Checkpoint = true }) }

// Deactivate removes the actor from memory after this turn.
func (t *turn) Deactivate() { t.editWorkflow(func(w *hostv1.Workflow) { w.Deactivate = true }) }

// Delete deletes the actor's state, tags, timers, log and history when this turn commits.
func (t *turn) Delete() { t.editWorkflow(func(w *hostv1.Workflow) { w.Delete = true }) }
