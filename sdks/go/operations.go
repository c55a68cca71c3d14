package callboard

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"

	"callboard.invalid/callboard/internal/branches"
	"callboard.invalid/callboard/pb/hostv1"
)

// operation is a request whose outcome a goroutine waits for.
type operation struct {
	request *hostv1.WorkflowRequest
	body    stepBody         // nil unless it is a step
	undo    compensation     // ignored unless request.HasUndo is set
	ctx     context.Context  // nil if no context cancels it
	branch  *branches.Branch // nil if no branch cancels it
	owner   *branches.Branch // the branch that waits for it; nil for a native goroutine

	ended     branches.Event
	response  *hostv1.WorkflowResponse
	abandoned bool
}

// signal returns the name of the awaited signal, which is empty for other operations.
func (o *operation) signal() string { return o.request.GetSignal().GetSignal() }

func (o *operation) isCancelled() bool {
	return o.branch.IsCancelled() || o.ctx != nil && o.ctx.Err() != nil
}

// stopped returns the outcome of an operation that the function has cancelled.
func (o *operation) stopped() *hostv1.WorkflowResponse {
	e := sdkError(codes.Aborted, "OPERATION_STOPPED", "the operation was stopped, because its branch or its context was cancelled")
	e.Metadata = map[string]string{"operation": o.request.Name}
	return &hostv1.WorkflowResponse{Response: &hostv1.WorkflowResponse_Error{Error: e.proto()}}
}

// requestTable has the unanswered requests of an execution. The scheduler's lock guards it.
type requestTable struct {
	turn      *turn
	scheduler *branches.Scheduler
	index     uint32
	handlers  map[uint32]func(*hostv1.WorkflowResponse)
	awaited   map[uint32]*operation   // by the index of their first request
	contexts  map[<-chan struct{}]int // how many of those operations each context has yet to cancel
	watch     contextWatch
	noticed   map[string]bool
	repeated  []*hostv1.WorkflowNotice // the warnings that the updates of attempts repeat
	losers    loserTable
}

// send passes the response to handle, which may be nil. A request after the end of the turn is dropped.
func (q *requestTable) send(r *hostv1.WorkflowRequest, handle func(*hostv1.WorkflowResponse)) error {
	if q.turn.Err() != nil {
		return ErrSuspended
	}
	q.index++
	r.Index, r.TurnId = q.index, q.turn.frame.TurnId
	if err := q.turn.executor.send(&hostv1.HostFrame{Frame: &hostv1.HostFrame_WorkflowRequest{WorkflowRequest: r}}); err != nil {
		return fmt.Errorf("the operation %q cannot be sent: %v", r.Name, err)
	}
	if handle != nil {
		put(&q.handlers, r.Index, handle)
	}
	return nil
}

// post sends a small request, which fails only if the execution ends.
func (q *requestTable) post(r *hostv1.WorkflowRequest) { _ = q.send(r, nil) }

// await waits for an operation that was just sent. It returns false if the execution has ended.
func (q *requestTable) await(t *branches.Thread, o *operation) bool {
	put(&q.awaited, o.request.Index, o)
	if len(q.awaited) > 1 {
		q.watch.lastConcurrent = o.request.Index
	}
	if o.ctx != nil {
		done := o.ctx.Done()
		put(&q.contexts, done, q.contexts[done]+1)
		defer func() {
			if q.contexts[done]--; q.contexts[done] <= 0 {
				delete(q.contexts, done)
			}
		}()
	}
	return q.scheduler.Await(t, &o.ended) && q.turn.Err() == nil
}

// checkHandle warns about an operation of a race's loser that the node does not stop, because it is outside the branch's
// scope. The host cannot stop it either, because stored runs have its outcome.
func (q *requestTable) checkHandle(o *operation) {
	for b := o.branch; b != nil && o.request.GetRaceBranch() == "" && !o.isCancelled(); b = b.Parent {
		if b.LostRace && !strings.HasPrefix(o.request.Name, b.RaceScope) {
			q.Notice(branches.OuterHandle, fmt.Sprintf("the operation %q continues although its branch %q has lost a race; "+
				"use the handle that the branch receives", o.request.Name, strings.TrimSuffix(b.RaceScope, "/")), false)
		}
	}
}

// checkLosers prepares a wait for a signal, and warns if that wait or the end of the function misses a loser's signal.
func (q *requestTable) checkLosers(o *operation) {
	if wait := o.request.GetSignal(); wait != nil {
		wait.MayFollowLoser = new(q.losers.mayPrecede(o, q.awaited))
	} else if o.request.GetFinish() == nil && o.request.GetRestart() == nil {
		return
	}
	if message := q.losers.describeUnread(o.signal()); message != "" {
		q.Notice(branches.OverlappingWaits, message, false)
	}
}

func (q *requestTable) complete(o *operation, response *hostv1.WorkflowResponse) {
	hasSignal := o.signal() != "" && response.GetValue() != nil
	if take(q.awaited, o.request.Index) != nil {
		if hasSignal {
			put(&q.losers.received, o.owner, o)
		}
		o.response = response
		q.scheduler.Fire(&o.ended)
	} else if hasSignal {
		q.Notice(branches.ForeignWait, fmt.Sprintf("the wait %q was cancelled by an event outside the workflow, after it had "+
			"received its signal%s", o.request.Name, branches.Remedy), true)
	}
}

// abandonCancelled stops the cancelled operations. Unless a replay repeats the cancellation at the same point, they
// wait for the node's response, whose position the journal keeps.
func (q *requestTable) abandonCancelled(isRepeatable bool) {
	for _, index := range slices.Sorted(maps.Keys(q.awaited)) {
		o := q.awaited[index]
		if !o.abandoned && o.isCancelled() && o.request.GetRaceBranch() == "" && o.request.GetRestart() == nil {
			o.abandoned = true
			q.post(&hostv1.WorkflowRequest{Name: o.request.Name, Request: &hostv1.WorkflowRequest_Abandon{Abandon: new(hostv1.WorkflowEmpty)}})
		}
		if isRepeatable && o.branch.IsCancelled() {
			if o.request.GetPermit() != nil && q.turn.hasUpdates() { // the permit may already be on its way
				q.post(&hostv1.WorkflowRequest{Name: o.request.Name, Request: &hostv1.WorkflowRequest_Release{Release: new(hostv1.WorkflowEmpty)}})
			}
			q.complete(o, o.stopped())
		}
	}
}

// Settled abandons the operations of cancelled contexts, before an idle check could give them a signal.
func (q *requestTable) Settled() {
	for done := range q.contexts {
		select {
		case <-done:
			delete(q.contexts, done)
			q.abandonCancelled(false)
		default:
		}
	}
}

// Pending returns the number of operations that the function waits for.
func (q *requestTable) Pending() int { return len(q.awaited) }

// Notice sends one warning for each reason. It sends each notice that the node compares with the first execution.
func (q *requestTable) Notice(reason, message string, blocks bool) {
	key := reason
	if reason == branches.FieldIgnored || reason == branches.ErrorUnmatched {
		key = message
	}
	if q.turn.hasUpdates() && (blocks || !q.noticed[key]) {
		put(&q.noticed, key, true)
		notice := &hostv1.WorkflowNotice{Reason: reason, Message: clip(message, errorBytesMax), Blocks: blocks}
		// A replay runs no steps, so it may not find these again.
		if !blocks && (reason == branches.ArgumentsChanged || reason == branches.FieldNotStored) {
			q.repeated = append(q.repeated, notice)
		}
		q.post(&hostv1.WorkflowRequest{Request: &hostv1.WorkflowRequest_Notice{Notice: notice}})
	}
}

// hasUpdates reports whether all nodes of the cluster accept updates and notices.
func (t *turn) hasUpdates() bool { return t.frame.Execution.GetNumber() != 0 }

// checkCleanup warns of an effect that a cancellation has refused, if its goroutine already knew of that cancellation.
func (r *requestTable) checkCleanup(t *branches.Thread, o *operation) {
	switch o.request.Request.(type) {
	case *hostv1.WorkflowRequest_Step, *hostv1.WorkflowRequest_Call, *hostv1.WorkflowRequest_Tell, *hostv1.WorkflowRequest_Child:
		if t.Stopped {
			r.Notice(branches.StepNotAwaited, `the operation "`+o.request.Name+`" has not run, because its branch or its context `+
				"was cancelled. If it is a clean-up, request it with wf.Shielded(). Otherwise, return the error of a stopped operation", false)
		}
	}
	t.Stopped = true
}
