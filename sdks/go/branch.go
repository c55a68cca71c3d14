package callboard

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"callboard.invalid/callboard/internal/branches"
	"callboard.invalid/callboard/pb/hostv1"
)

// Branch is a part of a workflow function that runs concurrently with the rest. [Go] starts one.
type Branch[T any] struct {
	execution *execution
	state     branches.Branch
	value     T
	err       error
}

// AnyBranch is a *[Branch] with any result type.
type AnyBranch interface {
	Cancel()
	parts() (*execution, *branches.Branch)
}

// Go starts a branch, and returns when the branch first waits. Only one branch runs at a time, in the same order in
// every replay, so branches can share variables without a lock. Their steps run in parallel. A panic blocks the run.
func Go[T any](wf *Workflow, f func(*Workflow) (T, error)) *Branch[T] {
	return startBranch(wf, "", f, func(wf *Workflow, _ T, err error) {
		if _, panicked := err.(panicError); panicked {
			wf.execution.locked(func() { wf.execution.unread.markRead(wf.branch) })
			wf.execution.finish(nil, err)
		}
	})
}

// startBranch runs f and then atEnd in a new branch. In a race, f gets a handle with the prefix raceScope.
func startBranch[T any](wf *Workflow, raceScope string, f func(*Workflow) (T, error), atEnd func(*Workflow, T, error)) *Branch[T] {
	x := wf.execution
	b := &Branch[T]{execution: x, state: branches.Branch{RaceScope: raceScope}}
	if err := x.enter("callboard.Go", func(t *branches.Thread) error {
		b.state.Parent = cmp.Or(t.Branch, wf.branch)
		inner := *wf
		inner.branch = &b.state
		scoped := inner
		scoped.prefix = cmp.Or(raceScope, wf.prefix)
		x.scheduler.Start(t, &b.state, func() {
			guard(func() (T, error) { return f(&scoped) }, func(value T, err error) {
				b.value, b.err = value, err
				if stop, _ := err.(*Error); stop != nil && stop.is("OPERATION_STOPPED") { // its context has cancelled it, like Cancel
					x.locked(func() { b.state.Lost = false })
				}
				if x.isBug(err) {
					x.locked(func() { x.unread.add(&b.state, f, err) })
				} else {
					x.recordFailure(&b.state, err)
				}
				atEnd(&inner, value, err)
			})
		})
		return nil
	}); err != nil {
		b.err = err
		x.locked(func() { x.scheduler.Fire(&b.state.Ended) })
	}
	return b
}

func (b *Branch[T]) parts() (*execution, *branches.Branch) { return b.execution, &b.state }

// Wait waits for the end of the branch, and returns its outcome.
func (b *Branch[T]) Wait() (T, error) {
	if _, err := First(b); err != nil {
		return *new(T), err
	}
	return b.value, b.readError()
}

func (b *Branch[T]) readError() error {
	b.execution.locked(func() {
		b.execution.unread.markRead(&b.state)
		b.execution.failures.markRead(&b.state, b.err)
	})
	return b.err
}

// Cancel stops the branch and the branches that it has started. Their pending and later operations fail with
// OPERATION_STOPPED, unless they are shielded. It panics inside a step.
func (b *Branch[T]) Cancel() {
	x := b.execution
	if err := x.enter("Cancel", func(t *branches.Thread) error {
		b.state.Cancelled = true
		b.state.Lost = b.state.Lost && b.state.Ended.Order() != 0 // unless it has ended, it takes no signal
		x.requests.abandonCancelled(t.Branch != nil)
		x.scheduler.Dispatch()
		return nil
	}); err != nil && err != ErrSuspended {
		panic(err)
	}
}

// First returns the index of the branch that ends first. The others keep running. The error is not that of the branch,
// which [Branch.Wait] returns. To mix result types, call First[callboard.AnyBranch].
func First[B AnyBranch](candidates ...B) (index int, err error) {
	if len(candidates) == 0 {
		return 0, errors.New("callboard.First needs at least one branch")
	}
	var x *execution
	states := make([]*branches.Branch, len(candidates))
	for i, b := range candidates {
		x, states[i] = b.parts()
	}
	index, err = x.awaitFirst(states)
	x.locked(func() {
		for _, state := range states {
			state.Lost = state != states[index] && !state.Cancelled
		}
	})
	return index, err
}

// awaitFirst returns the index of the branch that ends first.
func (x *execution) awaitFirst(states []*branches.Branch) (index int, err error) {
	ends := make([]*branches.Event, len(states))
	x.locked(func() {
		for i, state := range states {
			ends[i], state.Lost = &state.Ended, false
		}
	})
	err = x.await(ends...)
	x.locked(func() {
		for i, end := range ends {
			if best := ends[index].Order(); end.Order() != 0 && (best == 0 || end.Order() < best) {
				index = i
			}
		}
		x.requests.losers.markRead(states[index])
	})
	return index, err
}

// All returns the results of all branches. It returns the first error at once, and the other branches keep running.
func All[T any](all ...*Branch[T]) ([]T, error) {
	states := make([]*branches.Branch, len(all))
	for i, b := range all {
		states[i] = &b.state
		b.execution.locked(func() { b.state.Collected = true })
	}
	for running := slices.Clone(all); len(running) > 0; {
		index, err := all[0].execution.awaitFirst(states)
		if err != nil {
			return nil, err
		} else if err := running[index].readError(); err != nil {
			return nil, err
		}
		running, states = slices.Delete(running, index, index+1), slices.Delete(states, index, index+1)
	}
	results := make([]T, len(all))
	for i, b := range all {
		results[i] = b.value
	}
	return results, nil
}

// Race returns the name and the outcome of the first branch that ends, and stops the others. Each branch must use the
// handle that it receives.
func Race[T any](wf *Workflow, name string, candidates map[string]func(*Workflow) (T, error)) (winner string, value T, err error) {
	x := wf.execution
	if len(candidates) == 0 || x.isInsideStep() {
		return "", value, fmt.Errorf("the race %q needs at least one branch, and must not be inside a step", name)
	}
	outcomes := map[string]*promise[T]{}
	started := map[string]*Branch[T]{}
	var decision promise[string]
	for _, key := range slices.Sorted(maps.Keys(candidates)) {
		outcome, f := new(promise[T]), candidates[key]
		outcomes[key] = outcome
		started[key] = startBranch(wf, wf.Scope(name).Scope(key).prefix, f, func(wf *Workflow, value T, err error) {
			outcome.set(x, value, err)
			response, err := wf.request(name, &hostv1.WorkflowRequest{Request: &hostv1.WorkflowRequest_RaceBranch{RaceBranch: key}}, nil)
			decision.set(x, response.GetWinner(), err)
		})
	}
	if winner, err = decision.wait(x); err != nil || outcomes[winner] == nil {
		return "", value, cmp.Or(err, fmt.Errorf("the race %q no longer has its winner %q", name, winner))
	}
	x.locked(func() {
		for key, b := range started {
			b.state.LostRace = key != winner
		}
		for _, o := range x.requests.awaited {
			x.requests.checkHandle(o)
		}
	})
	value, err = outcomes[winner].wait(x)
	return winner, value, err
}

// promise is an outcome that branches can wait for.
type promise[T any] struct {
	settled branches.Event
	value   T
	err     error
}

// set keeps the first outcome.
func (p *promise[T]) set(x *execution, value T, err error) {
	x.locked(func() {
		if p.settled.Order() == 0 {
			p.value, p.err = value, err
			x.scheduler.Fire(&p.settled)
			x.scheduler.Dispatch()
		}
	})
}

func (p *promise[T]) wait(x *execution) (T, error) {
	if err := x.await(&p.settled); err != nil {
		return *new(T), err
	}
	return p.value, p.err
}

// guard passes the outcome of application code to atEnd, also after a panic or runtime.Goexit.
func guard[T any](f func() (T, error), atEnd func(T, error)) {
	var value T
	err := errors.New("the code called runtime.Goexit")
	defer func() {
		if panicked := recover(); panicked != nil {
			err = newPanicError(panicked)
		}
		atEnd(value, err)
	}()
	value, err = f()
}
