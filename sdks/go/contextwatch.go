package callboard

import (
	"context"
	"fmt"

	"callboard.invalid/callboard/internal/branches"
	"callboard.invalid/callboard/internal/goroutines"
)

// contextWatch finds the contexts that an event outside the workflow cancels. The scheduler's lock guards it.
type contextWatch struct {
	firstUses      map[<-chan struct{}]contextUse
	lastConcurrent uint32 // the index of the last operation that was requested while another one was pending
}

type contextUse struct {
	place string
	after uint32 // the index of the preceding request
}

// add stops the operations of a context when it is cancelled, and warns unless the function has cancelled it.
func (w *contextWatch) add(ctx context.Context, q *requestTable) {
	if _, isKnown := w.firstUses[ctx.Done()]; isKnown || ctx.Done() == nil || ctx.Err() != nil {
		return
	}
	place := goroutines.Caller()
	put(&w.firstUses, ctx.Done(), contextUse{place, q.index})
	stop := context.AfterFunc(ctx, func() {
		canceller := goroutines.Parent()
		q.scheduler.Lock()
		defer q.scheduler.Unlock()
		if !q.scheduler.Knows(canceller) {
			q.Notice(branches.ForeignWait, "the context at "+place+" was cancelled by an event that a replay cannot repeat, "+
				"such as time.AfterFunc"+branches.Remedy, false)
		}
		q.Settled()
	})
	context.AfterFunc(q.turn.Context, func() { stop() })
}

// checkSuspension warns about a wait whose context no branch could have cancelled. The runtime does not show pending
// timers, so this is the only sign of one. Steps are exempt, because they also use a context for its values.
func (w *contextWatch) checkSuspension(q *requestTable) {
	for _, o := range q.awaited {
		if o.ctx == nil || o.body != nil || o.isCancelled() {
			continue
		}
		if use, isCancellable := w.firstUses[o.ctx.Done()]; isCancellable && w.lastConcurrent <= use.after {
			q.Notice(branches.ForeignWait, fmt.Sprintf("no branch can cancel the context at %s during the wait %q, and an event "+
				"such as time.AfterFunc does not reach a suspended run; wait without that context, and use WaitFor or "+
				"callboard.Race for a timeout", use.place, o.request.Name), false)
		}
	}
}
