// Package order keeps the unanswered calls of one client to one actor in order. It does no I/O.
//
// Each call names its predecessor, which the node must have accepted first. Calls are sent immediately until the node
// rejects one. The queue then waits for the oldest rejected call's delay and resumes in order. From then on, a window
// limits the calls in flight. It starts at one call, grows with each reply, and doubles while nothing is rejected.
package order

import (
	"math"
	"sync"
	"time"
)

const (
	// The window doubles after stallFactor times the latency of the last rejection, within these bounds.
	stallFactor, stallMin, stallMax = 4, 50 * time.Millisecond, time.Second
	// The bounds of the delay before resending a call that may have overtaken its predecessor on the network.
	probeMin, probeMax = 10 * time.Millisecond, time.Second
)

// Entry is a call in a queue.
type Entry struct {
	id                string
	send              func(after string)
	previous, next    *Entry
	number            int
	round             int // in which the call was sent; 0 while it waits
	sends             int
	after             [2]int // the predecessor's number and sends when this call was last sent
	sentAt, notBefore time.Time
	probe             time.Duration // the current delay after OUT_OF_ORDER
}

// Queue holds the calls to one actor. Its methods require the lock that was passed to New.
type Queue struct {
	lock     sync.Locker
	held     func(*Queue) bool
	byID     map[string]*Entry // the oldest call with each request id
	last     *Entry
	waiting  *Entry // the oldest call that is not in flight
	added    int
	round    int // a rejection starts a new round; calls of earlier rounds do not count against the window
	inFlight int
	window   int
	stall    time.Duration
	timer    *time.Timer
}

// New returns an empty queue whose timers acquire lock. It sends nothing while held returns true.
func New(lock sync.Locker, held func(*Queue) bool) *Queue {
	return &Queue{lock: lock, held: held, byID: map[string]*Entry{}, round: 1, window: math.MaxInt}
}

// Empty reports whether the queue has no calls.
func (q *Queue) Empty() bool { return q.last == nil }

// Add appends a call. send is called under the lock for each attempt, with the predecessor's request id.
func (q *Queue) Add(id string, delay time.Duration, send func(after string)) *Entry {
	q.added++
	e := &Entry{id: id, send: send, number: q.added, previous: q.last, notBefore: time.Now().Add(delay)}
	if q.last != nil {
		q.last.next = e
	}
	q.last = e
	if q.byID[id] == nil {
		q.byID[id] = e
	}
	if q.waiting == nil {
		q.waiting = e
		q.sendReady()
	}
	return e
}

// Retry resends a rejected call after the delay. Later calls wait behind it.
func (q *Queue) Retry(e *Entry, delay time.Duration) {
	e.probe = 0
	q.requeue(e, delay)
}

// OutOfOrder resends a call once its predecessor was resent or has completed, or after a growing delay.
func (q *Queue) OutOfOrder(e *Entry) {
	e.probe = min(max(2*e.probe, probeMin), probeMax)
	q.requeue(e, e.probe)
}

func (q *Queue) requeue(e *Entry, delay time.Duration) {
	if e.round == q.round {
		q.round, q.inFlight, q.window = q.round+1, 0, 1
		q.stall = min(max(stallFactor*time.Since(e.sentAt), stallMin), stallMax)
	}
	e.round, e.notBefore = 0, time.Now().Add(delay)
	if q.waiting == nil || e.number < q.waiting.number {
		q.waiting = e
	}
	q.sendReady()
}

// Remove removes a call that has ended.
func (q *Queue) Remove(e *Entry) {
	if e == q.waiting {
		q.waiting = firstWaiting(e.next)
	}
	if e.previous != nil {
		e.previous.next = e.next
	}
	if e.next != nil {
		e.next.previous = e.previous
	} else {
		q.last = e.previous
	}
	e.previous, e.next = nil, nil
	if q.byID[e.id] == e {
		delete(q.byID, e.id)
	}
	if e.round == q.round {
		q.inFlight--
	}
	if e.round != 0 && q.window < math.MaxInt {
		q.window++
	}
	q.sendReady()
}

// Resume sends the calls that were held.
func (q *Queue) Resume() { q.sendReady() }

func (q *Queue) sendReady() {
	if q.timer != nil {
		q.timer.Stop()
		q.timer = nil
	}
	for e := q.waiting; e != nil && !q.held(q); e = q.waiting {
		id, after := q.predecessor(e)
		if wait := time.Until(e.notBefore); wait > 0 && (e.probe == 0 || after == e.after) {
			q.resumeAfter(wait, q.window)
			return
		}
		if q.inFlight >= q.window {
			q.resumeAfter(q.stall, 2*q.window)
			return
		}
		e.round, e.after, e.sentAt = q.round, after, time.Now()
		e.sends++
		q.inFlight++
		q.waiting = firstWaiting(e.next)
		e.send(id)
	}
}

func (q *Queue) resumeAfter(delay time.Duration, window int) {
	var timer *time.Timer
	timer = time.AfterFunc(delay, func() {
		q.lock.Lock()
		defer q.lock.Unlock()
		if q.timer == timer {
			q.window = window
			q.sendReady()
		}
	})
	q.timer = timer
}

// predecessor skips calls that repeat an earlier request id. In the queue A, B, A, C, the node counts the second A as
// accepted once it has the first, so naming A would let C overtake B.
func (q *Queue) predecessor(e *Entry) (id string, attempt [2]int) {
	for p := e.previous; p != nil; p = p.previous {
		if oldest := q.byID[p.id]; oldest == nil || oldest.number >= p.number {
			return p.id, [2]int{p.number, p.sends}
		}
	}
	return "", attempt
}

func firstWaiting(e *Entry) *Entry {
	for e != nil && e.round != 0 {
		e = e.next
	}
	return e
}
