package callboard

import (
	"sync"

	"callboard.invalid/callboard/pb/hostv1"
)

// strictLimit enforces a host's concurrency limit across the sessions whose Welcome has StrictLimit.
type strictLimit struct {
	mu       sync.Mutex
	sessions map[*executor]bool
	wasFull  bool
}

// offer passes a run to its executor, or declines it.
func (l *strictLimit) offer(e *executor, run *hostv1.TurnRun, limit int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	turns := 0
	for session := range l.sessions {
		turns += session.turnCount()
	}
	// The node whose turn has just ended is always the first to send another. Decline one more run after being full,
	// so that the other nodes get the same chance.
	admitted := turns < limit && !l.wasFull
	l.wasFull = turns >= limit
	if admitted {
		put(&l.sessions, e, true)
		e.enqueue(run)
		return
	}
	decline := new(hostv1.Decline)
	for _, turn := range run.Turns {
		decline.TurnIds = append(decline.TurnIds, turn.TurnId)
	}
	_ = e.send(&hostv1.HostFrame{Frame: &hostv1.HostFrame_Decline{Decline: decline}}) // needless if closed
}

func (l *strictLimit) remove(e *executor) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.sessions, e)
}
