package branches

import (
	"maps"
	"runtime"
	"slices"
	"time"

	"callboard.invalid/callboard/internal/goroutines"
)

const (
	// branchDelay is how long a scheduled goroutine delays others before the monitor checks whether it is blocked.
	branchDelay = 5 * time.Millisecond
	// inspectionDelay is how long after a wake-up the monitor looks for foreign waits.
	inspectionDelay = 25 * time.Millisecond
	// busyMax is how long a running goroutine delays others. It may be polling for their results.
	busyMax = 5 * time.Second
	// sleepMax is how long time.Sleep or a branch's wait for a lock delays others. After a longer wait, later ones do not.
	sleepMax = time.Second
	// cheapGoroutinesMax is the size of a process up to which the monitor takes snapshots as a precaution.
	cheapGoroutinesMax = 1000
	// A larger process inspects all its executions together, once per sharedPeriod for each cheapGoroutinesMax.
	sharedPeriod = 400 * time.Millisecond
	// A fan-out is wide if it has more than narrowOperationsMax operations, and one snapshot for each would exceed
	// fanOutTracesMax stack traces. In a process that is never quiet, a woken goroutine then only gets a head start.
	fanOutTracesMax     = 20_000
	narrowOperationsMax = 16
	// wideInspectionDelay replaces inspectionDelay in a wide fan-out of native goroutines.
	wideInspectionDelay = 2 * time.Second
)

// monitor finds out when all goroutines of an execution wait. The scheduler's lock guards it.
type monitor struct {
	scheduler *Scheduler
	timer     *time.Timer
	observing bool
	postponed bool // the inspection waits for sharedPeriod
	overslept bool
	ignored   map[goroutines.ID]bool // they have exceeded busyMax

	// These fields describe the time since the latest wake-up.
	wakeUps uint64
	wokenAt time.Time
	hurried bool
	settled bool
	blocked []goroutines.Goroutine // outside the SDK, if a snapshot has shown that all goroutines wait
}

func (m *monitor) reset() {
	if m.scheduler.unparked > 1 {
		m.scheduler.noticeHeldUp(m.blocked)
	}
	m.wakeUps++
	m.postponed = false
	m.wokenAt, m.hurried, m.settled, m.blocked = time.Now(), false, false, nil
	m.observeAfter(inspectionDelay)
}

// hurry is called when a goroutine or an outcome waits for the monitor.
func (m *monitor) hurry() {
	if m.scheduler.hasNative && !m.hurried {
		m.observeAfter(0)
	} else if !m.hurried {
		m.observeAfter(branchDelay)
	}
	m.hurried = true
}

// observeAfter uses a timer even without a delay, because its goroutine does not descend from the execution.
func (m *monitor) observeAfter(delay time.Duration) {
	if m.timer == nil {
		m.timer = time.AfterFunc(delay, m.observe)
	} else if !m.observing {
		m.timer.Reset(delay)
	}
}

func (m *monitor) stop() {
	if m.timer != nil {
		m.timer.Stop()
	}
}

func isCheap() bool { return runtime.NumGoroutine() <= cheapGoroutinesMax }

func (m *monitor) isWide() bool {
	pending := m.scheduler.execution.Pending()
	return m.scheduler.hasNative && pending > narrowOperationsMax && pending*runtime.NumGoroutine() > fanOutTracesMax
}

func (m *monitor) observe() {
	s := m.scheduler
	s.Lock()
	defer s.Unlock()
	m.hurried = m.hurried && s.backlog() > 0 // the next outcome must not wait for a postponed inspection
	if m.observing || s.closed || s.backlog() == 0 && s.current == nil && s.unparked == 0 {
		return
	}
	if left := wideInspectionDelay - time.Since(m.wokenAt); s.backlog() == 0 && m.isWide() && left > 0 {
		m.observeAfter(left)
		return
	}
	if s.backlog() == 0 && !isCheap() && !m.postponed {
		m.postponed = true
		period := sharedPeriod * time.Duration(runtime.NumGoroutine()/cheapGoroutinesMax)
		m.observeAfter(time.Until(time.Now().Truncate(period).Add(period)))
		return
	}
	m.postponed = false
	m.observing = true
	isComplete := false
	for again := true; again && !s.closed; {
		wakeUps := m.wakeUps
		if s.hasNative && s.backlog() > 0 && m.awaitQuiet() {
			m.settled = true
		} else if wakeUps == m.wakeUps {
			m.inspect()
		}
		if m.settled && !s.closed {
			s.current = nil
			s.Dispatch()
		}
		isComplete = m.blocked != nil
		again = wakeUps != m.wakeUps && s.hasNative && s.backlog() > 0
	}
	m.observing = false
	if backoff := time.Since(m.wokenAt) / 4; s.backlog() > 0 {
		m.observeAfter(max(backoff, branchDelay))
	} else if !isComplete {
		m.observeAfter(max(backoff, inspectionDelay))
	}
}

// awaitQuiet returns true if the next goroutine may be woken without a snapshot. It releases the lock meanwhile.
func (m *monitor) awaitQuiet() bool {
	s, wakeUps := m.scheduler, m.wakeUps
	for {
		hasResumed := s.current == nil || !s.current.resuming
		s.Unlock()
		isQuiet := goroutines.AwaitQuiet()
		s.Lock()
		isWide := m.isWide()
		switch {
		case wakeUps != m.wakeUps || s.closed:
			return false
		case isQuiet || s.current == nil && !isCheap():
			return true
		case !isWide || hasResumed:
			return isWide
		}
	}
}

// inspect takes a snapshot, and sets settled and blocked if all goroutines wait. It releases the lock meanwhile.
func (m *monitor) inspect() {
	s, wakeUps := m.scheduler, m.wakeUps
	s.Unlock()
	snapshot := goroutines.Take()
	s.Lock()
	if s.closed || wakeUps != m.wakeUps || s.current != nil && s.current.resuming {
		return
	}
	blocked := []goroutines.Goroutine{}
	elapsed := time.Since(m.wokenAt)
	for _, g := range snapshot.Descendants(slices.Collect(maps.Keys(s.threads))) {
		t := s.threads[g.ID]
		isCurrent := t != nil && t == s.current
		switch wait := g.Wait(); {
		case wait == goroutines.Running && (isCurrent || !m.ignored[g.ID]):
			if elapsed < busyMax {
				return
			}
			if m.ignored == nil {
				m.ignored = map[goroutines.ID]bool{}
			}
			m.ignored[g.ID] = true
		case wait == goroutines.Lock && isCurrent && t.Branch == nil && elapsed < inspectionDelay:
			return // the lock may be that of a logger
		case wait == goroutines.Sleep || wait == goroutines.Lock && s.isScheduled(g):
			if wait == goroutines.Sleep {
				s.noticeForeignWait(g, false)
			}
			if isCurrent && !m.overslept && elapsed < sleepMax {
				return
			} else if isCurrent {
				m.overslept = true
			}
		}
		if t == nil || !t.parked {
			blocked = append(blocked, g)
		}
	}
	m.settled, m.blocked = true, blocked
}
