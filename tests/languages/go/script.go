package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"

	"callboard.invalid/callboard"
)

// script is the workflow that tests/workflows/README.md specifies.
var script = callboard.NewWorkflow[program, []any]("Script")

var scriptDirectory = os.Getenv("SCRIPT_DIRECTORY")

// A program keeps its instructions encoded, so that a child receives them unchanged.
type program []json.RawMessage

type instruction struct {
	body
	Op        string
	Name      string
	Attempts  uint32
	PauseMs   int64  `json:"pause_ms"`
	TimeoutMs *int64 `json:"timeout_ms"`
	Observe   bool
	Native    bool
	UntilMs   int64 `json:"until_ms"`
	Limit     *limit
	Undo      json.RawMessage
	Type      string
	Key       string
	Action    string
	Argument  any
	ID        string
	Do        program
	New       program
	Old       program
	Branches  json.RawMessage
	Programs  map[string]program
	Times     int
	Reason    string
	Error     *string
}

// number keeps its type in the result of a child.
func number[T int | int64](n T) json.Number { return json.Number(fmt.Sprint(n)) }

type limit struct {
	callboard.Limit
	PeriodMs int64 `json:"period_ms"`
}

func (l *limit) converted() *callboard.Limit {
	if l == nil {
		return nil
	}
	l.Period = millis(l.PeriodMs)
	return &l.Limit
}

func millis(n int64) time.Duration { return time.Duration(n) * time.Millisecond }

func parse[T any](text json.RawMessage) (value T) {
	if err := json.Unmarshal(text, &value); err != nil {
		panic(err)
	}
	return value
}

// notes is the state that the branches of one execution share. Only native goroutines need its lock.
type notes struct {
	execution string
	mu        sync.Mutex
	entries   []any
}

func (n *notes) snapshot() []any {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.entries)
}

func (n *notes) add(run, name string, value any) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.entries = append(n.entries, []any{name, value})
	return record(map[string]any{"run": run, "name": name, "event": "note", "value": value, "execution": n.execution})
}

// scope is the position of a program in its execution.
type scope struct {
	prefix string
	notes  *notes
	ctx    context.Context // cancels native goroutines
}

func (s scope) inner(name string) scope { return scope{s.prefix + name + "/", s.notes, s.ctx} }

func runScript(wf *callboard.Workflow, p program) ([]any, error) {
	return p.run(wf, scope{notes: &notes{execution: rand.Text()}, ctx: context.Background()}) //callboard:ignore
}

func (p program) run(wf *callboard.Workflow, s scope) ([]any, error) {
	results := []any{}
	for _, text := range p {
		result, err := parse[instruction](text).run(wf, s)
		if err != nil {
			return nil, err
		}
		results = append(results, result)
	}
	return results, nil
}

func (it instruction) run(wf *callboard.Workflow, s scope) (result any, err error) {
	switch it.Op {
	case "step":
		return it.step(wf, s)
	case "sleep":
		if it.UntilMs != 0 {
			return nil, wf.SleepUntil(it.Name, time.UnixMilli(it.UntilMs))
		}
		return nil, wf.Sleep(it.Name, millis(*cmp.Or(it.Ms, new(int64))))
	case "now":
		now, err := wf.Now(it.Name)
		return number(now.UnixMilli()), err
	case "signal":
		return it.signal(wf)
	case "sender":
		signal, err := callboard.NewSignal[any]("Script", it.Name).Receive(wf)
		return map[string]any{"value": signal.Value, "sender": signal.Sender}, err
	case "end_stream":
		if it.Error != nil {
			err = errors.New(*it.Error)
		}
		return nil, tokens.End(wf, it.Name, it.Key, err)
	case "call":
		call := it.invocation(it.Action)
		if it.Undo != nil {
			call = call.Undo(func(*any) callboard.AnyInvocation {
				if action := parse[string](it.Undo); action != "" {
					return it.invocation(action)
				}
				return nil
			})
		}
		return call.Call(wf, it.Name)
	case "tell":
		return nil, it.invocation(it.Action).Tell(wf, it.Name)
	case "child":
		return script.Child(it.ID, it.Do).Call(wf, it.Name)
	case "all", "first":
		if it.Native {
			return it.runGoroutines(wf, s)
		}
		return it.runBranches(wf, s)
	case "note":
		if result, err = it.Do.run(wf, s); err != nil {
			return nil, err
		}
		return result, s.notes.add(wf.ID(), s.prefix+it.Name, result)
	case "finally":
		defer func() {
			err = cmp.Or(err, record(map[string]any{"run": wf.ID(), "name": s.prefix + it.Name, "event": "left", "execution": s.notes.execution}))
		}()
		return it.Do.run(wf, s)
	case "release":
		return nil, wf.Release(it.Name)
	case "status":
		return nil, wf.SetStatus(it.Value)
	case "catch_own":
		result, err = it.Do.run(wf, s)
		if own, ok := errors.AsType[*declined](err); ok {
			return map[string]any{"declined": number(own.amount)}, nil
		}
		return result, err
	case "race":
		branches := map[string]func(*callboard.Workflow) ([]any, error){}
		for name, p := range parse[map[string]program](it.Branches) {
			branches[name] = func(wf *callboard.Workflow) ([]any, error) { return p.run(wf, s.inner(it.Name).inner(name)) }
		}
		winner, value, err := callboard.Race(wf, it.Name, branches)
		return map[string]any{"winner": winner, "value": value}, err
	case "limit":
		return nil, wf.Limit(it.Name, *it.Limit.converted())
	case "patched":
		if isNew, err := wf.Patched(it.Name); err != nil {
			return nil, err
		} else if isNew {
			return it.New.run(wf, s)
		}
		return it.Old.run(wf, s)
	case "version":
		return it.Programs[os.Getenv("CALLBOARD_HOST_VERSION")].run(wf, s)
	case "scope":
		return it.Do.run(wf.Scope(it.Name), s.inner(it.Name))
	case "shielded":
		s.ctx = context.Background()
		return it.Do.run(wf.Shielded(), s)
	case "repeat":
		for i := 0; i < it.Times && err == nil; i++ {
			round := fmt.Sprintf("%s-%d", it.Name, i)
			result, err = it.Do.run(wf.Scope(round), s.inner(round))
		}
		return result, err
	case "catch":
		defer func() {
			if recover() != nil || err != nil {
				result = map[string]any{"caught": cmp.Or(callboard.Reason(err), "OTHER")}
				err = nil
			}
		}()
		return it.Do.run(wf, s)
	case "restart":
		return nil, wf.Restart(it.Do)
	case "fail":
		return nil, callboard.Errorf(codes.Aborted, it.Reason, "the program failed")
	case "throw":
		return nil, errors.New("boom")
	}
	return nil, fmt.Errorf("unknown instruction %q", it.Op)
}

func (it instruction) invocation(action string) callboard.Invocation[any] {
	return callboard.NewAction[any, any](it.Type, action).With(it.Key, it.Argument)
}

func (it instruction) signal(wf *callboard.Workflow) (any, error) {
	signal := callboard.NewSignal[any]("Script", it.Name)
	if it.TimeoutMs == nil {
		return signal.Wait(wf)
	}
	value, received, err := signal.WaitFor(wf, millis(*it.TimeoutMs))
	if !received {
		return "timeout", err
	}
	return value, nil
}

func (it instruction) step(wf *callboard.Workflow, s scope) (any, error) {
	seen := s.notes.snapshot()
	line := func(event string, value *any) map[string]any {
		return map[string]any{
			"run": wf.ID(), "name": s.prefix + it.Name, "event": event, "value": value, "execution": s.notes.execution, "seen": len(seen),
		}
	}
	options := callboard.StepOptions[any]{
		Retry: callboard.RetryPolicy{Attempts: it.Attempts, Pause: millis(it.PauseMs)},
		Limit: it.Limit.converted(),
	}
	if it.TimeoutMs != nil {
		options.Timeout = millis(*it.TimeoutMs)
	}
	if it.Undo != nil {
		options.Undo = func(ctx *callboard.StepContext, result *any) error {
			_, err := parse[body](it.Undo).apply(ctx, wf, line("undo", result))
			return err
		}
	}
	run := func(ctx *callboard.StepContext) (any, error) { return it.apply(ctx, wf, line("step", nil)) }
	if it.Observe {
		it.Argument = seen
	}
	if it.Argument == nil {
		return callboard.StepWith(wf, it.Name, options, run)
	}
	return callboard.StepWithArgument(wf, it.Name, it.Argument, options, func(ctx *callboard.StepContext, _ any) (any, error) { return run(ctx) })
}

func (it instruction) runBranches(wf *callboard.Workflow, s scope) (any, error) {
	var branches []*callboard.Branch[[]any]
	for _, p := range parse[[]program](it.Branches) {
		branches = append(branches, callboard.Go(wf, func(wf *callboard.Workflow) ([]any, error) { return p.run(wf, s) }))
	}
	if it.Op == "all" {
		return callboard.All(branches...)
	}
	first, err := callboard.First(branches...)
	if err != nil {
		return nil, err
	}
	for i, branch := range branches {
		if i != first {
			branch.Cancel()
		}
	}
	value, err := branches[first].Wait()
	return map[string]any{"index": number(first), "value": value}, err
}

func (it instruction) runGoroutines(wf *callboard.Workflow, s scope) (any, error) {
	programs := parse[[]program](it.Branches)
	if it.Op == "first" {
		ctx, cancel := context.WithCancel(s.ctx)
		defer cancel()
		wf, s.ctx = wf.WithContext(ctx), ctx
	}
	results, failures := make([]any, len(programs)), make([]error, len(programs))
	ended := make(chan int, len(programs))
	for i, p := range programs {
		go func() {
			results[i], failures[i] = p.run(wf, s)
			ended <- i
		}()
	}
	for range programs {
		if i := <-ended; failures[i] != nil || it.Op == "first" {
			return map[string]any{"index": number(i), "value": results[i]}, failures[i]
		}
	}
	return results, nil
}
