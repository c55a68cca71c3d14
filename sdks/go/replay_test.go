package callboard_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"

	"callboard.invalid/callboard"
	"callboard.invalid/callboard/callboardtest"
	"callboard.invalid/callboard/pb/hostv1"
)

type (
	workflow    = callboard.Workflow
	stepContext = callboard.StepContext
)

var alwaysReplay = callboardtest.Options{AlwaysReplay: true}

func startRun(t *testing.T, options callboardtest.Options, f func(*workflow, string) (string, error)) *callboardtest.Node {
	node := callboardtest.StartWith(t, options, onboard.Define(f))
	call(t, node.Client, onboard.Start, "")
	return node
}

func runResult(t *testing.T, node *callboardtest.Node) string {
	t.Helper()
	result, err := onboard.Result(t.Context(), node.Client, "k")
	ok(t, err)
	return result
}

func warnings(t *testing.T, node *callboardtest.Node) error {
	return fmt.Errorf("%v", call(t, node.Client, onboard.Status, none{}).Warnings)
}

func echo[T any](wf *workflow, name string, value T) (T, error) {
	return callboard.StepWithArgument(wf, name, value, callboard.StepOptions[T]{}, func(_ *stepContext, value T) (T, error) { return value, nil })
}

func TestGoroutinesReplayInTheirOriginalOrder(t *testing.T) {
	node := startRun(t, callboardtest.Options{}, func(wf *workflow, _ string) (string, error) {
		var group sync.WaitGroup
		var mu sync.Mutex
		var order []int
		for _, days := range []int{4, 2, 5, 1, 3} {
			group.Go(func() {
				_ = wf.Sleep(fmt.Sprint(days), time.Duration(days)*day)
				// Earlier goroutines compute for longer, so later ones would overtake them after a fixed pause.
				for began := time.Now(); time.Since(began) < time.Duration(5-days)*20*time.Millisecond; {
				}
				mu.Lock()
				defer mu.Unlock()
				order = append(order, days)
			})
		}
		group.Wait()
		return fmt.Sprint(order), wf.Sleep("last", day)
	})
	node.Advance(7 * day)
	equal(t, runResult(t, node), "[1 2 3 4 5]")
	failsWith(t, warnings(t, node), "NATIVE_CONCURRENCY the operation at replay_test.go:")
}

func TestAWideFanOutReplaysInItsOriginalOrder(t *testing.T) {
	node := startRun(t, callboardtest.Options{}, func(wf *workflow, _ string) (string, error) {
		results := make(chan int, 200)
		for i := range cap(results) {
			go func() {
				value, _ := echo(wf, fmt.Sprint(i), i)
				results <- value
			}()
		}
		var order []int
		for range cap(results) {
			order = append(order, <-results)
		}
		_, err := echo(wf, "order", order)
		return fmt.Sprint(slices.Max(order)), errors.Join(err, wf.Sleep("last", day))
	})
	node.Advance(2 * day)
	equal(t, runResult(t, node), "199")
}

func TestCancelledWaitsLeaveTheSignalForTheNextOne(t *testing.T) {
	node := startRun(t, alwaysReplay, func(wf *workflow, _ string) (string, error) {
		ctx, cancel := context.WithCancel(context.Background())
		byBranch, byContext := callboard.Go(wf.Scope("a"), approved.Wait), callboard.Go(wf.Scope("b").WithContext(ctx), approved.Wait)
		first, _ := callboard.First(byBranch, byContext, callboard.Go(wf, func(wf *workflow) (none, error) { return none{}, wf.Sleep("due", day) }))
		byBranch.Cancel()
		cancel()
		_, branchErr := byBranch.Wait()
		_, contextErr := byContext.Wait()
		_, err := approved.Wait(wf)
		return fmt.Sprint(first, callboard.Reason(branchErr), errors.Is(contextErr, context.Canceled)), err
	})
	node.Advance(2 * day)
	call(t, node.Client, approved.Action, none{})
	equal(t, runResult(t, node), "2OPERATION_STOPPEDtrue")
	equal(t, warnings(t, node).Error(), "[]")
}

func TestBranchesEndOneAtATimeAfterASuspension(t *testing.T) {
	ended := make(chan int, 1)
	startRun(t, callboardtest.Options{}, func(wf *workflow, _ string) (string, error) {
		count := 0
		for i := range 200 {
			callboard.Go(wf, func(wf *workflow) (none, error) {
				err := wf.Sleep(fmt.Sprint(i), day)
				seen := count
				runtime.Gosched()
				count = seen + 1
				return none{}, err
			})
		}
		defer func() { ended <- count }()
		return "", wf.Sleep("last", day)
	})
	equal(t, <-ended, 200)
}

func TestAStepKeepsItsArgumentWhenTheFunctionChangesIt(t *testing.T) {
	node := startRun(t, callboardtest.Options{}, func(wf *workflow, _ string) (string, error) {
		batch := []string{"a"}
		sending := callboard.Go(wf, func(wf *workflow) ([]string, error) { return echo(wf, "send", batch) })
		clear(batch)
		sent, err := sending.Wait()
		return fmt.Sprint(sent), err
	})
	equal(t, runResult(t, node), "[a]")
}

func TestBranchesThatHoldALockDoNotDeadlock(t *testing.T) {
	node := startRun(t, alwaysReplay, func(wf *workflow, _ string) (string, error) {
		var mu sync.Mutex
		exclusive := func(wf *workflow) (string, error) {
			mu.Lock()
			defer mu.Unlock()
			return echo(wf, "step", "x")
		}
		results, err := callboard.All(callboard.Go(wf.Scope("a"), exclusive), callboard.Go(wf.Scope("b"), exclusive))
		return strings.Join(results, ""), err
	})
	equal(t, runResult(t, node), "xx")
	failsWith(t, warnings(t, node), "a lock at replay_test.go:")
}

func TestCodeThatCannotBeReplayedBlocksTheRun(t *testing.T) {
	var executions atomic.Int32
	mistakes := map[string]func(*workflow){
		"panic: bug": func(wf *workflow) { callboard.Go(wf, func(*workflow) (none, error) { panic("bug") }) },
		"argument":   func(wf *workflow) { _, _ = echo(wf, "changing", executions.Add(1)) },
		"context.WithTimeout": func(wf *workflow) {
			ctx, cancel := context.WithTimeout(context.Background(), day)
			defer cancel()
			_, _ = approved.Wait(wf.WithContext(ctx))
		},
	}
	node := callboardtest.StartWith(t, alwaysReplay, onboard.Define(func(wf *workflow, mistake string) (string, error) {
		mistakes[mistake](wf)
		return "", wf.Sleep("next", 5*time.Second)
	}))
	for mistake := range mistakes {
		_, err := onboard.Run(t.Context(), node.Client, fmt.Sprint(len(mistake)), mistake)
		failsWith(t, err, "RUN_BLOCKED")
		failsWith(t, err, mistake)
	}
}

func TestATimerThatWinsASelectBlocksTheRun(t *testing.T) {
	const delayMax = 16 * time.Second // the node suspends the run after 30 s
	racing := callboard.NewWorkflow[time.Duration, string]("Racing")
	node := callboardtest.Start(t, racing.Define(func(wf *workflow, delay time.Duration) (string, error) {
		ended := make(chan error, 1)
		go func() { ended <- wf.Sleep("slow", day) }()
		select {
		case <-ended:
		case <-time.After(delay):
		}
		return echo(wf, "next", "unnoticed")
	}))
	// The SDK must sample the select before the timer fires, and no event shows that it has. A slow machine needs a longer timer.
	var err error
	for delay := 250 * time.Millisecond; delay <= delayMax && err == nil; delay *= 2 {
		_, err = racing.Run(t.Context(), node.Client, delay.String(), delay)
	}
	failsWith(t, err, "RUN_BLOCKED")
	failsWith(t, err, "select at replay_test.go")
}

func TestANativeSleepOnlyWarns(t *testing.T) {
	var isReported atomic.Bool
	node := startRun(t, callboardtest.Options{}, func(wf *workflow, _ string) (string, error) {
		for !isReported.Load() {
			time.Sleep(time.Second)
		}
		return echo(wf, "step", "done")
	})
	for range time.Tick(20 * time.Millisecond) { // the node itself warns after 30 s
		if warnings(t, node).Error() != "[]" {
			break
		}
	}
	isReported.Store(true)
	equal(t, runResult(t, node), "done")
	failsWith(t, warnings(t, node), "FOREIGN_WAIT time.Sleep at replay_test.go:")
}

func TestStepsReturnNilAndNestedMessages(t *testing.T) {
	type term struct{ Length *durationpb.Duration }
	node := startRun(t, alwaysReplay, func(wf *workflow, _ string) (string, error) {
		withOneof := &hostv1.StepReport{Outcome: &hostv1.StepReport_InvalidResult{InvalidResult: "x"}}
		_ = withOneof.String() // sets a private field
		list, listErr := echo(wf, "list", []*hostv1.StepReport{withOneof, nil})
		absent, absentErr := echo[*durationpb.Duration](wf, "absent", nil)
		nested, nestedErr := echo(wf, "nested", term{durationpb.New(time.Minute)})
		if err := errors.Join(listErr, absentErr, nestedErr); err != nil {
			return "", err
		}
		return fmt.Sprintln(list[0].GetInvalidResult(), list[1] == nil, absent == nil, nested.Length.AsDuration()), nil
	})
	equal(t, runResult(t, node), "x true true 1m0s\n")
}

func TestMessagesThatWereStoredAsStructsStillDecode(t *testing.T) {
	node := startRun(t, callboardtest.Options{}, func(wf *workflow, _ string) (string, error) {
		_, _ = callboard.Step(wf, "terms", func(*stepContext) (*callboard.Payload, error) {
			return &callboard.Payload{ContentType: "application/json", Data: []byte(`[{"seconds":60}]`)}, nil
		})
		return "", wf.Sleep("deploy", day)
	})
	node.Settle()
	node.Deploy(onboard.Define(func(wf *workflow, _ string) (string, error) {
		terms, _ := callboard.Step(wf, "terms", func(*stepContext) ([]*durationpb.Duration, error) { return nil, nil })
		return terms[0].AsDuration().String(), wf.Sleep("deploy", day)
	}))
	node.Advance(2 * day)
	equal(t, runResult(t, node), "1m0s")
}

type declinedError struct {
	amount int
	cause  error
}

func (e *declinedError) Error() string { return fmt.Sprint(e.amount, " declined: ", e.cause) }

func (e *declinedError) Unwrap() error { return e.cause }

func TestAParentFindsTheOwnErrorOfItsChildsStep(t *testing.T) {
	node := startRun(t, alwaysReplay, func(wf *workflow, role string) (string, error) {
		if role == "child" {
			_, err := callboard.Step(wf, "pay", func(*stepContext) (none, error) {
				return none{}, callboard.Errorf(codes.Aborted, "DECLINED", "%w", &declinedError{7, fs.ErrPermission})
			})
			if own, found := errors.AsType[*declinedError](err); found {
				return "", own
			}
			return "not found", nil
		}
		_, err := onboard.Child("", "child").Call(wf, "child")
		own, _ := errors.AsType[*declinedError](err)
		return fmt.Sprintln(callboard.Reason(err), own, errors.Is(err, fs.ErrPermission), errors.Is(err, fs.ErrExist)), nil
	})
	equal(t, runResult(t, node), "DECLINED 7 declined: permission denied true false\n")
}

func TestAClientStartsARunWithASignalAndWatchesItsStatus(t *testing.T) {
	remaining := callboard.NewCustomStatus[*durationpb.Duration]("Onboard")
	extend := callboard.NewSignal[*durationpb.Duration]("Onboard", "extend")
	node := callboardtest.Start(t, onboard.Define(func(wf *workflow, user string) (string, error) {
		length, err := extend.Wait(wf)
		return user, errors.Join(err, remaining.Set(wf, length))
	}, extend))
	started, err := callboard.SignalWithStart(t.Context(), node.Client, onboard, "k", "ada", extend, durationpb.New(day))
	ok(t, err)
	equal(t, started.Created, true)
	var last callboard.StatusUpdate[*durationpb.Duration]
	for last, err = range remaining.Watch(t.Context(), node.Client, "k") {
		ok(t, err)
	}
	equal(t, last.CustomStatus.AsDuration(), day)
	length, err := remaining.Get(t.Context(), node.Client, "k")
	ok(t, err)
	equal(t, length.AsDuration(), day)
	equal(t, runResult(t, node), "ada")
}

func TestALargeCheckpointIsRejected(t *testing.T) {
	failsWith(t, new(stepContext).Heartbeat(strings.Repeat("x", 16<<10)), "the limit is 16384")
}
