package callboard

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"callboard.invalid/callboard/internal/attempts"
	"callboard.invalid/callboard/internal/batch"
	"callboard.invalid/callboard/pb/hostv1"
)

const (
	// sweepInterval is the precision of turn timeouts. One ticker serves all turns, because most end long before.
	sweepInterval = 50 * time.Millisecond
	// finishedTurnsMax is the number of finished turns whose duplicates are recognised.
	finishedTurnsMax = 4096
	// idleWorkersMax limits the goroutines that wait for work. Reusing them avoids growing a new stack for each turn.
	idleWorkersMax = 256
)

// executor runs the turns of one session: in order for each activation, and concurrently across activations. Sessions
// do not share queues, so that a stale turn from a partitioned node cannot block the actor's new owner.
type executor struct {
	values    context.Context // the parent of the turns' contexts; never cancelled
	registry  *registry
	attempts  *attempts.Registry
	logger    *slog.Logger
	writer    *batch.Writer
	limits    *hostv1.Limits
	nodeMinor uint32

	mu       sync.Mutex
	turns    map[uint64]*turn // queued or running
	finished recentIDs
	queues   map[activation]*turnQueue
	idle     []chan *turnQueue // the inboxes of idle workers
	closing  bool              // no more turns arrive
}

type activation struct {
	id    uint64
	actor ActorID
}

// turnQueue holds the unfinished turns of one activation. It has one worker.
type turnQueue struct {
	key   activation
	turns []*turn
}

func (e *executor) send(frame *hostv1.HostFrame) error {
	message := &hostv1.ConnectRequest{Frames: []*hostv1.HostFrame{frame}}
	if err := checkSize("message to the node, with its side effects,", proto.Size(message), e.limits.GetMessageBytesMax()); err != nil {
		return err
	}
	return e.writer.Add(message)
}

func (e *executor) sendAlive(ids ...uint64) {
	_ = e.send(&hostv1.HostFrame{Frame: &hostv1.HostFrame_Alive{Alive: &hostv1.TurnsAlive{TurnIds: ids}}}) // needless if closed
}

// enqueue adds a run behind the activation's earlier runs.
func (e *executor) enqueue(frame *hostv1.TurnRun) {
	shared := &run{frame: frame, tags: frame.Tags}
	if newRunner := e.registry.runners[frame.Actor.GetType()]; newRunner != nil {
		shared.runner = newRunner(frame.GetStateFull())
	}
	key, now := activation{frame.ActivationId, actorID(frame.Actor)}, time.Now()
	e.mu.Lock()
	defer e.mu.Unlock()
	queue := e.queues[key]
	if queue == nil {
		queue = &turnQueue{key: key}
		put(&e.queues, key, queue)
		defer e.assignWorker(queue)
	}
	for _, next := range frame.Turns {
		if e.turns[next.TurnId] == nil && !e.finished.has[next.TurnId] {
			t := &turn{executor: e, run: shared, frame: next, arrived: now, renewed: now, window: int64(next.WindowBytes)}
			t.Context, t.cancel = context.WithCancelCause(e.values)
			put(&e.turns, next.TurnId, t)
			queue.turns = append(queue.turns, t)
		}
	}
}

// turnCount returns the number of queued and running turns.
func (e *executor) turnCount() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return len(e.turns)
}

// assignWorker requires e.mu.
func (e *executor) assignWorker(queue *turnQueue) {
	if last := len(e.idle) - 1; last >= 0 {
		e.idle[last] <- queue
		e.idle = e.idle[:last]
	} else {
		go e.work(queue, nil)
	}
}

// work runs the turns of a queue, and then of the queues that are assigned to it. t is a finished turn or nil.
func (e *executor) work(queue *turnQueue, t *turn) {
	defer func() {
		if t != nil { // the action has ended this goroutine, for example with testing.T.Fatal
			go e.work(queue, t)
		}
	}()
	for inbox := make(chan *turnQueue, 1); queue != nil; queue = <-inbox {
		for t = e.advance(queue, t, inbox); t != nil; t = e.advance(queue, t, inbox) {
			t.execute()
		}
	}
}

// advance removes a finished turn and returns the next one. If there is none, the worker becomes idle.
func (e *executor) advance(queue *turnQueue, finished *turn, inbox chan *turnQueue) *turn {
	e.mu.Lock()
	defer e.mu.Unlock()
	if finished != nil {
		delete(e.turns, finished.frame.TurnId)
		e.finished.add(finished.frame.TurnId)
		queue.turns[0], queue.turns = nil, queue.turns[1:]
	}
	if len(queue.turns) > 0 {
		return queue.turns[0]
	}
	delete(e.queues, queue.key)
	if e.closing || len(e.idle) >= idleWorkersMax {
		close(inbox)
	} else {
		e.idle = append(e.idle, inbox)
	}
	if e.closing && len(e.turns) == 0 {
		e.writer.Close()
	}
	return nil
}

// with calls f if the turn is queued or running.
func (e *executor) with(id uint64, f func(*turn)) {
	e.mu.Lock()
	t := e.turns[id]
	e.mu.Unlock()
	if t != nil {
		f(t)
	}
}

func (e *executor) withExecution(id uint64, f func(*execution)) {
	e.with(id, func(t *turn) {
		if x := t.execution.Load(); x != nil {
			f(x)
		}
	})
}

func (e *executor) unfinished() []*turn {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Collect(maps.Values(e.turns))
}

// enforceTimeouts runs until ctx ends.
func (e *executor) enforceTimeouts(ctx context.Context) {
	ticker := time.NewTicker(sweepInterval)
	defer ticker.Stop()
	for ; ctx.Err() == nil; <-ticker.C {
		var waiting []uint64
		now := time.Now()
		for _, t := range e.unfinished() {
			if t.sweep(now) {
				waiting = append(waiting, t.frame.TurnId)
			}
		}
		if len(waiting) > 0 {
			e.sendAlive(waiting...)
		}
	}
}

// closeWhenIdle half-closes the session after the last result.
func (e *executor) closeWhenIdle() {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, inbox := range e.idle {
		close(inbox)
	}
	e.closing, e.idle = true, nil
	if len(e.turns) == 0 {
		e.writer.Close()
	}
}

// abort cancels all turns, because their results cannot be delivered.
func (e *executor) abort() {
	e.writer.Close()
	e.closeWhenIdle()
	e.mu.Lock() // keeps workers from starting a turn that is not cancelled yet
	defer e.mu.Unlock()
	for _, t := range e.turns {
		t.cancel(errors.New("the session with the node has ended"))
	}
}

// recentIDs is a set that forgets its oldest element when it is full.
type recentIDs struct {
	has  map[uint64]bool
	ring [finishedTurnsMax]uint64
	next int
}

func (r *recentIDs) add(id uint64) {
	delete(r.has, r.ring[r.next])
	r.ring[r.next], r.next = id, (r.next+1)%len(r.ring)
	put(&r.has, id, true)
}
