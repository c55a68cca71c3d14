package branches

import (
	"slices"

	"callboard.invalid/callboard/internal/goroutines"
)

// The reasons of notices.
const (
	ForeignWait       = "FOREIGN_WAIT"
	NativeConcurrency = "NATIVE_CONCURRENCY"
	NativeClock       = "NATIVE_CLOCK"
	NativeRandom      = "NATIVE_RANDOM"
	StepNotAwaited    = "STEP_NOT_AWAITED"
	SourceNotChecked  = "SOURCE_NOT_CHECKED"
	OverlappingWaits  = "OVERLAPPING_WAITS"
	OuterHandle       = "OUTER_HANDLE"
	UnreadException   = "UNREAD_EXCEPTION"
	ArgumentsChanged  = "ARGUMENTS_CHANGED"
	OrderChanged      = "ORDER_CHANGED"
	FieldNotStored    = "FIELD_NOT_STORED"
	ResultNotStored   = "RESULT_NOT_STORED"
	FieldIgnored      = "FIELD_IGNORED"
	FieldNotRestored  = "FIELD_NOT_RESTORED"
	ValueNotRestored  = "VALUE_NOT_RESTORED"
	ErrorUnmatched    = "ERROR_UNMATCHED"
	ErrorNotRestored  = "ERROR_NOT_RESTORED"
)

// Remedy ends the message about a foreign wait.
const Remedy = "; use wf.Sleep, callboard.Race or the operation's timeout, or move the wait into a step"

func describe(g goroutines.Goroutine) string {
	if wait := g.Wait(); wait == goroutines.Select || wait == goroutines.Receive {
		return g.String() + " (for example with time.After)"
	}
	return g.String()
}

func (s *Scheduler) isScheduled(g goroutines.Goroutine) bool {
	return s.threads[g.ID] != nil && s.threads[g.ID].Branch != nil
}

func (s *Scheduler) noticeForeignWait(g goroutines.Goroutine, blocks bool) {
	s.execution.Notice(ForeignWait, describe(g)+" waits for an event that a replay cannot repeat"+Remedy, blocks)
}

// noticeHeldUp warns if a scheduled goroutine is blocked outside the SDK. It is called before another one runs, and
// before a suspension. A wait that is too short to be seen thus cannot compete with an operation.
func (s *Scheduler) noticeHeldUp(blocked []goroutines.Goroutine) {
	if at := slices.IndexFunc(blocked, s.isScheduled); at >= 0 {
		s.execution.Notice(NativeConcurrency, "a branch is held up by "+blocked[at].String()+", so a replay may continue it in "+
			"another order; wait for branches with Wait, callboard.All or callboard.First", false)
	}
}

// CheckWakeUp reports a goroutine that has continued although all goroutines waited, and no outcome was handed over.
// It blocks the run, and returns false, only if a select has preferred a foreign event to a pending operation.
func (s *Scheduler) CheckWakeUp(t *Thread, mayBlock bool) bool {
	m := &s.monitor
	if !m.settled {
		return true
	}
	waits := slices.DeleteFunc(m.blocked, func(g goroutines.Goroutine) bool {
		return g.Wait() == goroutines.Group || g.Wait() == goroutines.Lock
	})
	m.blocked = nil
	m.reset()
	s.current = t
	at := slices.IndexFunc(waits, func(g goroutines.Goroutine) bool { return g.ID == t.id && g.Wait() != goroutines.Running })
	if at < 0 {
		return true
	}
	g := waits[at]
	blocks := mayBlock && len(waits) == 1 && g.Wait() == goroutines.Select && g.HasChildren && g.InApplication() && s.execution.Pending() > 0
	s.noticeForeignWait(g, blocks)
	return !blocks
}

// Idleness describes an execution at an idle check.
type Idleness struct {
	Busy        bool
	ForeignWait string // empty if the function waits only for operations
	Uncertain   bool
}

// Idleness releases the lock while it inspects the goroutines.
func (s *Scheduler) Idleness() (found Idleness) {
	m := &s.monitor
	if s.current == nil && s.unparked == 0 && !isCheap() {
		return found
	}
	m.blocked = nil
	if m.inspect(); m.blocked == nil {
		return Idleness{Busy: true}
	}
	s.current = nil
	for _, g := range m.blocked {
		wait := g.Wait()
		if wait == goroutines.Sleep && s.isScheduled(g) {
			return Idleness{ForeignWait: describe(g)}
		}
		// A goroutine that receives from one channel usually collects the results of the goroutines that it has started.
		isJoin := wait == goroutines.Group || wait == goroutines.Lock || wait == goroutines.Send || wait == goroutines.Receive && g.HasChildren
		if (!isJoin || s.execution.Pending() == 0) && (found.ForeignWait == "" || wait == goroutines.Sleep) {
			found = Idleness{ForeignWait: describe(g), Uncertain: true}
		}
	}
	if found.ForeignWait == "" {
		s.noticeHeldUp(m.blocked) // a timer may take part in what looks like a join
	}
	return found
}
