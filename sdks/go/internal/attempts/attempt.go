package attempts

import (
	"cmp"
	"context"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"callboard.invalid/callboard/pb/hostv1"
	"callboard.invalid/callboard/pb/typev1"
)

const (
	updateInterval = time.Second
	// unconfirmedMax is how long an attempt continues without reaching its run.
	unconfirmedMax = time.Hour
	// closedUnconfirmedMax replaces it in a stopped host, once the body has ended without a result.
	closedUnconfirmedMax = 30 * time.Second
	// checkpointTimeout is how long a failure's report, or the end of a drain, waits until the last checkpoint is confirmed.
	checkpointTimeout = 2 * time.Second
	// abortedHoldMax is how long a drain waits for a body that ignores its abort.
	abortedHoldMax = 30 * time.Second
)

// Attempt sends the updates of one attempt.
type Attempt struct {
	// Context is the context of the body, and Abort ends it.
	Context context.Context
	Abort   context.CancelFunc
	// Remove ends the updates, and aborts the body.
	Remove context.CancelFunc

	registry *Registry
	identity *hostv1.StepUpdate
	listed   context.Context
	urgent   chan struct{}

	mu          sync.Mutex
	report      *hostv1.StepReport
	endedAt     time.Time
	warnings    []*hostv1.WorkflowNotice
	checkpoint  *typev1.Payload // nil once it is confirmed
	stored      chan struct{}   // closed by that confirmation
	confirmedAt time.Time
}

// Add registers an attempt. If its execution has no number, the attempt sends no updates and ends with the turn.
func (r *Registry) Add(turn context.Context, identity *hostv1.StepUpdate) *Attempt {
	a := &Attempt{registry: r, identity: identity, urgent: make(chan struct{}, 1), confirmedAt: time.Now()}
	if identity.Execution == 0 {
		a.Context, a.Abort = context.WithCancel(turn)
		a.Remove = a.Abort
		return a
	}
	a.listed, a.Remove = context.WithCancel(context.WithoutCancel(turn))
	a.Context, a.Abort = context.WithCancel(a.listed)
	r.list(a)
	go a.sendUpdates(turn.Done(), r.Hold())
	return a
}

// Wait returns when an attempt from [Registry.Close] sends no more updates.
func (a *Attempt) Wait() { <-a.listed.Done() }

// AfterRemoval calls f in its own goroutine when the run no longer needs the outcome of the attempt.
func (a *Attempt) AfterRemoval(f func()) { context.AfterFunc(cmp.Or(a.listed, a.Context), f) }

// SetCheckpoint replaces the checkpoint of the next update.
func (a *Attempt) SetCheckpoint(checkpoint *typev1.Payload) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.checkpoint == nil {
		a.stored = make(chan struct{})
	}
	a.checkpoint = checkpoint
}

// SetWarnings sets the warnings that accompany the report.
func (a *Attempt) SetWarnings(warnings []*hostv1.WorkflowNotice) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.warnings = warnings
}

// End records the outcome of the body. After a failure, it first waits until the next attempt would get the checkpoint.
func (a *Attempt) End(report *hostv1.StepReport) {
	endedAt := time.Now()
	if report.GetError().GetCrashed() && a.Context.Err() != nil {
		report = new(hostv1.StepReport)
	}
	report.AfterAbort = a.registry.IsClosed()
	if a.listed != nil && report.GetValue() == nil {
		a.flushCheckpoint()
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.report = report
	a.endedAt = endedAt
}

// FlushCheckpoints sends the unconfirmed checkpoints of attempts from [Registry.Close], and waits for their confirmation.
func FlushCheckpoints(attempts []*Attempt) {
	var flushes sync.WaitGroup
	for _, a := range attempts {
		flushes.Go(a.flushCheckpoint)
	}
	flushes.Wait()
}

func (a *Attempt) flushCheckpoint() {
	a.mu.Lock()
	checkpoint, stored := a.checkpoint, a.stored
	a.mu.Unlock()
	if checkpoint == nil {
		return
	}
	a.UpdateNow()
	select {
	case <-stored:
	case <-a.listed.Done():
	case <-time.After(checkpointTimeout):
	}
}

// UpdateNow sends an update without waiting for the interval.
func (a *Attempt) UpdateNow() {
	select {
	case a.urgent <- struct{}{}:
	default:
	}
}

func (a *Attempt) sendUpdates(turnEnded <-chan struct{}, release func()) {
	defer release()
	defer a.registry.unlist(a)
	ticker := time.NewTicker(updateInterval)
	defer ticker.Stop()
	for unaborted := time.Now(); ; {
		select {
		case <-a.listed.Done():
		case <-turnEnded:
			turnEnded = nil
		case <-a.registry.nextSession():
		case <-a.urgent:
		case <-ticker.C:
		}
		switch {
		case a.listed.Err() != nil:
			return
		case a.Context.Err() == nil || a.hasEnded():
			unaborted = time.Now()
		case time.Since(unaborted) > abortedHoldMax:
			release()
		}
		go a.update()
	}
}

func (a *Attempt) hasEnded() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.report != nil
}

func (a *Attempt) update() {
	update := proto.CloneOf(a.identity)
	a.mu.Lock()
	update.Checkpoint, update.Report = a.checkpoint, a.report
	if a.report != nil {
		update.ReportAgeMs = new(uint64(time.Since(a.endedAt).Milliseconds()))
		update.Warnings = a.warnings
	}
	a.mu.Unlock()
	result := a.registry.Exchange(a.listed, update)
	a.mu.Lock()
	defer a.mu.Unlock()
	if result != nil && result.Error == nil {
		a.confirmedAt = time.Now()
		if a.checkpoint != nil && a.checkpoint == update.Checkpoint {
			a.checkpoint = nil
			close(a.stored)
		}
	}
	limit := unconfirmedMax
	if a.registry.IsClosed() && a.report != nil && a.report.GetValue() == nil {
		limit = closedUnconfirmedMax
	}
	if result.GetDone() || time.Since(a.confirmedAt) > limit {
		a.Remove()
	} else if result.GetStop() {
		a.Abort()
	}
}
