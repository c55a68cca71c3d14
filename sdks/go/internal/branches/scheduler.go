// Package branches wakes the goroutines of a workflow's execution one at a time, in an order that a replay repeats.
//
// A scheduled goroutine is one that the SDK has started. A native one is the application's own. The scheduler learns
// from a monitor when a native goroutine has ended, or when any goroutine is blocked outside the SDK.
package branches

import (
	"slices"
	"sync"
	"time"

	"callboard.invalid/callboard/internal/goroutines"
)

// unwindTime is how long after an interruption the requests of other goroutines count as its consequence.
const unwindTime = 250 * time.Millisecond

// unwindWaitMax is how long a branch of an ended execution delays the next one. It may be blocked until that has run.
const unwindWaitMax = time.Second

// Thread is a goroutine that takes part in an execution.
type Thread struct {
	Branch  *Branch // nil for a native goroutine
	Stopped bool    // its last operation that could be cancelled was cancelled

	id          goroutines.ID
	wake        chan struct{}
	awaited     []*Event
	parked      bool // it waits for the scheduler
	resuming    bool // it was woken, and has not run yet
	interrupted bool // it has learnt that the execution has ended
}

// Branch is a scheduled part of the function.
type Branch struct {
	Ended     Event
	Parent    *Branch
	Cancelled bool
	Lost      bool   // another branch has ended first, and the function has not waited for this one since
	RaceScope string // the prefix of its own operations, if it is a branch of Race
	LostRace  bool
	Collected bool // the function has passed it to All, which returns only the first error
}

// Loser returns the branch or its nearest ancestor that has lost, or nil.
func (b *Branch) Loser() *Branch {
	for b != nil && !b.Lost {
		b = b.Parent
	}
	return b
}

// IsCancelled reports whether the branch or one of its ancestors was cancelled.
func (b *Branch) IsCancelled() bool { return b != nil && (b.Cancelled || b.Parent.IsCancelled()) }

// Event happens once. Its zero value has not happened.
type Event struct {
	order   uint64
	waiters []*Thread
}

// Order returns the event's position among the events of its execution, or 0 if it has not happened.
func (e *Event) Order() uint64 { return e.order }

// Execution is the scheduler's view of its owner. The scheduler is locked during these calls.
type Execution interface {
	// Pending returns the number of operations that the function waits for.
	Pending() int
	// Notice reports code that a replay may not repeat.
	Notice(reason, message string, blocks bool)
	// Settled is called when all goroutines wait, before the next outcome.
	Settled()
}

// Scheduler belongs to one execution. Its methods require its lock, unless they say otherwise.
type Scheduler struct {
	sync.Mutex
	execution Execution
	monitor   monitor

	threads  map[goroutines.ID]*Thread
	woken    *Thread   // woken last
	current  *Thread   // not known to wait yet
	unparked int       // the scheduled goroutines that run, or are blocked outside the SDK
	ready    []*Thread // they precede the outcomes
	outcomes []func()
	events   uint64

	started           []*Thread // the scheduled goroutines that Close has yet to wake
	hasNative         bool
	closed            bool
	interruptedAt     time.Time
	interruptedNative bool
}

// New returns a scheduler without goroutines.
func New(execution Execution) *Scheduler {
	s := &Scheduler{execution: execution, threads: map[goroutines.ID]*Thread{}}
	s.monitor.scheduler = s
	return s
}

// Enter locks the scheduler, and returns the calling goroutine.
func (s *Scheduler) Enter() *Thread {
	id := goroutines.Current()
	s.Lock()
	if s.threads[id] == nil {
		s.threads[id] = &Thread{id: id, wake: make(chan struct{}, 1)}
		if !s.hasNative {
			s.hasNative = true
			s.execution.Notice(NativeConcurrency, "the operation at "+goroutines.Caller()+" runs on a goroutine that the SDK does not "+
				"schedule, so a replay may run it in another order; start the goroutine with callboard.Go", false)
		}
	}
	return s.threads[id]
}

// Knows reports whether a goroutine takes part in the execution.
func (s *Scheduler) Knows(id goroutines.ID) bool { return s.threads[id] != nil }

// HasWoken reports whether a goroutine runs because of the scheduler, and not because of a channel or a go statement.
func (s *Scheduler) HasWoken(t *Thread) bool { return s.woken == t }

// HasBranchOutside reports whether a scheduled goroutine runs, or is blocked outside the SDK.
func (s *Scheduler) HasBranchOutside() bool { return s.unparked > 0 }

// Start runs a branch until its first wait, and then continues the caller, which is nil for the function itself.
func (s *Scheduler) Start(caller *Thread, branch *Branch, body func()) {
	t := &Thread{Branch: branch, wake: make(chan struct{}, 1), parked: true}
	s.started = append(s.started, t)
	go func() {
		id := goroutines.Current()
		s.Lock()
		t.id, s.threads[id] = id, t
		s.awaitWake(t)
		s.Unlock()
		defer s.end(t)
		body()
	}()
	if caller == nil {
		s.resume(t)
		return
	}
	s.ready = slices.Insert(s.ready, 0, t, caller)
	s.park(caller)
}

func (s *Scheduler) end(t *Thread) {
	s.Lock()
	defer s.Unlock()
	s.Fire(&t.Branch.Ended)
	wasCurrent := s.current == t
	s.yield(t)
	if s.closed && (wasCurrent || s.unparked == 0) {
		s.unwindNext()
	}
}

// Await releases the lock until one of the events has happened. It returns false if the execution has ended.
func (s *Scheduler) Await(t *Thread, events ...*Event) bool {
	if !s.closed && !slices.ContainsFunc(events, func(e *Event) bool { return e.order != 0 }) {
		t.awaited = events
		for _, e := range events {
			e.waiters = append(e.waiters, t)
		}
		s.park(t)
	}
	return !s.closed
}

// Fire makes an event happen. Its waiters run after the next Await or Dispatch.
func (s *Scheduler) Fire(e *Event) {
	if e.order != 0 {
		return
	}
	s.events++
	e.order = s.events
	for _, t := range slices.Clone(e.waiters) {
		if t.awaited != nil {
			s.ready = append(s.ready, t)
		}
		for _, other := range t.awaited {
			other.waiters = slices.DeleteFunc(other.waiters, func(waiter *Thread) bool { return waiter == t })
		}
		t.awaited = nil
	}
}

// Enqueue calls outcome, with the lock, when the function has reacted to all earlier outcomes.
func (s *Scheduler) Enqueue(outcome func()) {
	s.outcomes = append(s.outcomes, outcome)
	s.Dispatch()
}

func (s *Scheduler) park(t *Thread) {
	s.yield(t)
	s.awaitWake(t)
}

func (s *Scheduler) awaitWake(t *Thread) {
	s.Unlock()
	<-t.wake
	s.Lock()
	t.resuming = false
	t.interrupted = s.closed
}

func (s *Scheduler) yield(t *Thread) {
	t.parked = true
	if t.Branch != nil {
		s.unparked--
	}
	if s.current == t {
		s.current = nil
	}
	s.Dispatch()
}

func (s *Scheduler) resume(t *Thread) {
	s.woken, s.current, t.parked, t.resuming = t, t, false, true
	if t.Branch != nil {
		s.unparked++
	}
	s.monitor.reset()
	t.wake <- struct{}{}
}

func (s *Scheduler) backlog() int { return len(s.ready) + len(s.outcomes) }

// Dispatch wakes the next goroutine as soon as all others wait.
func (s *Scheduler) Dispatch() {
	for !s.closed && s.backlog() > 0 {
		mayRun := s.current != nil || s.unparked > 0 || s.hasNative && s.execution.Pending() > 1
		switch {
		case mayRun && !s.monitor.settled:
			s.monitor.hurry()
			return
		case len(s.ready) > 0:
			t := s.ready[0]
			s.ready = s.ready[1:]
			s.resume(t)
		default:
			outcome := s.outcomes[0]
			s.outcomes[0], s.outcomes = nil, s.outcomes[1:]
			s.execution.Settled()
			outcome()
		}
	}
}

// Close ends the execution, and wakes all goroutines. Branches still run one at a time, because they share variables.
func (s *Scheduler) Close() {
	if s.closed {
		return
	}
	s.closed, s.interruptedAt = true, time.Now()
	s.monitor.stop()
	for _, t := range s.threads {
		if t.Branch == nil {
			s.interruptedNative = s.interruptedNative || t.parked
			close(t.wake)
		}
	}
	s.started = slices.DeleteFunc(s.started, func(t *Thread) bool { return !t.parked || t.Branch.Ended.order != 0 })
	if s.unparked == 0 {
		s.unwindNext()
	} else {
		s.limitUnwinding()
	}
}

// unwindNext wakes the newest waiting branch of an ended execution.
func (s *Scheduler) unwindNext() {
	if last := len(s.started) - 1; last >= 0 {
		s.current, s.started, s.interruptedAt = s.started[last], s.started[:last], time.Now()
		s.unparked++
		close(s.current.wake)
		s.limitUnwinding()
	}
}

func (s *Scheduler) limitUnwinding() {
	if waiting := len(s.started); waiting > 0 {
		time.AfterFunc(unwindWaitMax, func() {
			s.Lock()
			defer s.Unlock()
			if len(s.started) == waiting {
				s.unwindNext()
			}
		})
	}
}

// Interrupt records that a goroutine has made a request after Close. It returns true if the goroutine was woken by
// something other than the end of the execution, so that the execution was not really idle.
func (s *Scheduler) Interrupt(t *Thread) (wasMissed bool) {
	isConsequence := (s.interruptedNative || t.Branch != nil) && time.Since(s.interruptedAt) < unwindTime
	wasMissed = !t.interrupted && !isConsequence
	t.interrupted, s.interruptedAt = true, time.Now()
	return wasMissed
}
