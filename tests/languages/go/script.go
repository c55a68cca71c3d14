package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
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
	Ms        int64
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

func runScript(wf *callboard.Workflow, p program) ([]any, error) { return p.run(wf, "") }

func (p program) run(wf *callboard.Workflow, prefix string) ([]any, error) {
	results := []any{}
	for _, text := range p {
		result, err := parse[instruction](text).run(wf, prefix)
		if err != nil {
			return nil, err
		}
		results = append(results, result)
	}
	return results, nil
}

func (it instruction) run(wf *callboard.Workflow, prefix string) (result any, err error) {
	path := prefix + it.Name
	switch it.Op {
	case "step":
		return it.step(wf, path)
	case "sleep":
		if it.UntilMs != 0 {
			return nil, wf.SleepUntil(it.Name, time.UnixMilli(it.UntilMs))
		}
		return nil, wf.Sleep(it.Name, millis(it.Ms))
	case "now":
		now, err := wf.Now(it.Name)
		return now.UnixMilli(), err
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
			call = call.Undo(func(*any) callboard.AnyInvocation { return it.invocation(parse[string](it.Undo)) })
		}
		return call.Call(wf, it.Name)
	case "tell":
		return nil, it.invocation(it.Action).Tell(wf, it.Name)
	case "child":
		return script.Child(it.ID, it.Do).Call(wf, it.Name)
	case "all":
		return runAll(wf, prefix, parse[[]program](it.Branches))
	case "race":
		branches := map[string]func(*callboard.Workflow) ([]any, error){}
		for name, p := range parse[map[string]program](it.Branches) {
			branches[name] = func(wf *callboard.Workflow) ([]any, error) { return p.run(wf, path+"/"+name+"/") }
		}
		winner, value, err := callboard.Race(wf, it.Name, branches)
		return map[string]any{"winner": winner, "value": value}, err
	case "limit":
		return nil, wf.Limit(it.Name, *it.Limit.converted())
	case "patched":
		if isNew, err := wf.Patched(it.Name); err != nil {
			return nil, err
		} else if isNew {
			return it.New.run(wf, prefix)
		}
		return it.Old.run(wf, prefix)
	case "version":
		return it.Programs[os.Getenv("CALLBOARD_HOST_VERSION")].run(wf, prefix)
	case "scope":
		return it.Do.run(wf.Scope(it.Name), path+"/")
	case "shielded":
		return it.Do.run(wf.Shielded(), prefix)
	case "repeat":
		for i := 0; i < it.Times && err == nil; i++ {
			scope := fmt.Sprintf("%s-%d", it.Name, i)
			result, err = it.Do.run(wf.Scope(scope), prefix+scope+"/")
		}
		return result, err
	case "catch":
		defer func() {
			if recover() != nil || err != nil {
				result = map[string]any{"caught": cmp.Or(callboard.Reason(err), "OTHER")}
				err = nil
			}
		}()
		return it.Do.run(wf, prefix)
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

func (it instruction) step(wf *callboard.Workflow, path string) (any, error) {
	options := callboard.StepOptions[any]{
		Retry: callboard.RetryPolicy{Attempts: it.Attempts, Pause: millis(it.PauseMs)},
		Limit: it.Limit.converted(),
	}
	if it.TimeoutMs != nil {
		options.Timeout = millis(*it.TimeoutMs)
	}
	if it.Undo != nil {
		options.Undo = func(ctx *callboard.StepContext, result *any) error {
			_, err := parse[body](it.Undo).apply(ctx, wf, path, "undo", result)
			return err
		}
	}
	return callboard.StepWith(wf, it.Name, options, func(ctx *callboard.StepContext) (any, error) {
		return it.apply(ctx, wf, path, "step", nil)
	})
}

func runAll(wf *callboard.Workflow, prefix string, branches []program) ([]any, error) {
	results := make([]any, len(branches))
	ended := make(chan error, len(branches))
	for i, p := range branches {
		go func() {
			var err error
			results[i], err = p.run(wf, prefix)
			ended <- err
		}()
	}
	for range branches {
		if err := <-ended; err != nil {
			return nil, err
		}
	}
	return results, nil
}

type body struct {
	Write       *writeRequest
	Until       string
	Hang        bool
	Throws      int
	Fail        string
	Nested      bool
	Bytes       *int
	Unencodable bool
	Value       any
}

func (b body) apply(ctx *callboard.StepContext, wf *callboard.Workflow, name, event string, value *any) (any, error) {
	line := map[string]any{"run": wf.ID(), "name": name, "event": event, "attempt": ctx.Attempt, "key": ctx.IdempotencyKey, "value": value}
	if err := record(line); err != nil {
		return nil, err
	}
	if b.Write != nil {
		if _, err := b.Write.apply(ctx); err != nil {
			return nil, err
		}
	}
	for b.Until != "" {
		if _, err := os.Stat(filepath.Join(scriptDirectory, b.Until)); err == nil {
			break
		}
		select {
		case <-time.After(10 * time.Millisecond):
		case <-ctx.Done():
			line["event"] = "aborted"
			return nil, errors.Join(ctx.Err(), record(line))
		}
	}
	if b.Hang {
		time.Sleep(time.Hour)
	}
	switch {
	case ctx.Attempt <= b.Throws:
		return nil, errors.New("boom")
	case b.Fail != "":
		return nil, callboard.Errorf(codes.Aborted, b.Fail, "the step failed")
	case b.Nested:
		return nil, wf.Sleep("nested", time.Millisecond)
	case b.Bytes != nil:
		return strings.Repeat("x", *b.Bytes), nil
	case b.Unencodable:
		return make(chan int), nil
	}
	return b.Value, nil
}

func record(line map[string]any) error {
	file, err := os.OpenFile(filepath.Join(scriptDirectory, "events"), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(json.NewEncoder(file).Encode(line), file.Close())
}
