package callboard_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"go.opentelemetry.io/otel"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"

	"callboard.invalid/callboard"
	"callboard.invalid/callboard/callboardtest"
)

const day = 24 * time.Hour

var (
	onboard  = callboard.NewWorkflow[string, string]("Onboard")
	approved = callboard.NewSignal[none]("Onboard", "approved")
)

func TestOnboardingCompletesOrCompensates(t *testing.T) {
	deleted := make(chan string, 2)
	undo := callboard.StepOptions[string]{Undo: func(_ *callboard.StepContext, account *string) error {
		deleted <- *account
		return nil
	}}
	node := callboardtest.Start(t, journalType(nil), onboard.Define(func(wf *callboard.Workflow, user string) (string, error) {
		account, err := callboard.StepWith(wf, "create", undo, func(*callboard.StepContext) (string, error) { return user, nil })
		if err != nil {
			return "", err
		}
		if _, err := record.With(account, 10).Call(wf, "credit"); err != nil {
			return "", err
		}
		if _, received, err := approved.WaitFor(wf, 7*day); err != nil {
			return "", err
		} else if !received {
			return "", fmt.Errorf("onboarding: %w", callboard.Errorf(codes.Aborted, "NOT_APPROVED", "nobody approved the account"))
		}
		return account, wf.Sleep("trial", 30*day)
	}, approved))
	started := time.Now()
	equal(t, call(t, node.Client, onboard.Start, "ada").Created, true)
	call(t, node.Client, approved.Action, none{})
	_, err := onboard.Start.Call(t.Context(), node.Client, "other", "bob")
	ok(t, err)
	node.Advance(31 * day)
	account, err := onboard.Result(t.Context(), node.Client, "k")
	ok(t, err)
	equal(t, account, "ada")
	_, err = onboard.Result(t.Context(), node.Client, "other")
	failsWith(t, err, "NOT_APPROVED: onboarding: nobody")
	equal(t, len(deleted), 1)
	equal(t, <-deleted, "bob")
	t.Log("both runs took", time.Since(started))
}

func TestASuspensionEndsEveryGoroutine(t *testing.T) {
	ended := make(chan error, 1)
	node := callboardtest.Start(t, onboard.Define(func(wf *callboard.Workflow, _ string) (string, error) {
		var group sync.WaitGroup
		group.Go(func() {
			for i := 0; ; i++ {
				_ = wf.Sleep(fmt.Sprint("ignored-", i), day)
			}
		})
		_, _, err := callboard.Race(wf, "race", map[string]func(*callboard.Workflow) (none, error){"approval": approved.Wait})
		group.Wait()
		ended <- err
		return "too late", nil
	}))
	call(t, node.Client, onboard.Start, "")
	equal(t, <-ended, callboard.ErrSuspended)
	status := call(t, node.Client, onboard.Status, none{})
	equal(t, status.Status, "running")
	equal(t, len(status.Waiting), 2)
}

func TestAPanicRetriesAStepButBlocksARun(t *testing.T) {
	exporter := recordSpans(t)
	node := callboardtest.Start(t, onboard.Define(func(wf *callboard.Workflow, _ string) (string, error) {
		options := callboard.StepOptions[int]{Retry: callboard.RetryPolicy{Pause: time.Millisecond}}
		quotient, _ := callboard.StepWith(wf, "divide", options, func(ctx *callboard.StepContext) (int, error) { return 7 / (ctx.Attempt - 1), nil })
		panic(fmt.Sprint("got ", quotient))
	}))
	ctx, root := otel.Tracer("test").Start(t.Context(), "request")
	_, err := onboard.Run(ctx, node.Client, "k", "")
	equal(t, callboard.Reason(err), "RUN_BLOCKED")
	failsWith(t, err, "panic: got 7")
	var attempts []string
	for _, span := range exporter.GetSpans() {
		if span.Name == "Onboard/divide" && span.SpanContext.TraceID() == root.SpanContext().TraceID() {
			attempts = append(attempts, span.Status.Code.String())
		}
	}
	equal(t, attempts, []string{"Error", "Unset"})
}

func TestTheHostLogsOnlyUnexpectedWorkflowErrors(t *testing.T) {
	file, err := os.Create(filepath.Join(t.TempDir(), "log"))
	ok(t, err)
	defer file.Close()
	node := callboardtest.Start(t)
	node.Config.Logger = slog.New(slog.NewTextHandler(file, nil))
	node.Deploy(onboard.Define(func(wf *callboard.Workflow, _ string) (string, error) {
		options := callboard.StepOptions[int]{Retry: callboard.RetryPolicy{Pause: time.Millisecond}}
		_, _ = callboard.StepWith(wf, "pay", options, func(ctx *callboard.StepContext) (int, error) {
			if ctx.Attempt == 1 {
				return 0, errors.New("offline")
			}
			return 0, callboard.Errorf(codes.Aborted, "DECLINED", "declined")
		})
		panic("bug")
	}))
	_, err = onboard.Run(t.Context(), node.Client, "k", "")
	failsWith(t, err, "RUN_BLOCKED")
	log, err := os.ReadFile(file.Name())
	ok(t, err)
	for text, want := range map[string]bool{"step=pay attempt=1 error=offline": true, `"panic: bug" stack=`: true, "declined": false} {
		if strings.Contains(string(log), text) != want {
			t.Errorf("logging of %q should be %t:\n%s", text, want, log)
		}
	}
}

func TestTheErrorOfAMistypedSignalNamesTheSignal(t *testing.T) {
	node := callboardtest.Start(t, onboard.Define(func(wf *callboard.Workflow, _ string) (string, error) {
		return callboard.NewSignal[string]("Onboard", "plan").Wait(wf)
	}))
	call(t, node.Client, onboard.Start, "")
	call(t, node.Client, callboard.NewSignal[int]("Onboard", "plan").Action, 1)
	_, err := onboard.Result(t.Context(), node.Client, "k")
	failsWith(t, err, "signal.plan")
}

func TestAnActorStartsARunWithMessages(t *testing.T) {
	type term = *durationpb.Duration
	lease := callboard.NewWorkflow[term, term]("Lease")
	extend := callboard.NewSignal[term]("Lease", "extend")
	starter := journalType(func(ctx *journalContext, id string) (string, error) {
		lease.Start.Tell(ctx, id, durationpb.New(day))
		return "", nil
	})
	node := callboardtest.Start(t, starter, lease.Define(func(wf *callboard.Workflow, first term) (term, error) {
		more, err := extend.Wait(wf)
		return durationpb.New(first.AsDuration() + more.AsDuration()), err
	}, extend))
	call(t, node.Client, probe, "k")
	call(t, node.Client, probe, "unwanted")
	node.Settle()
	results := make(chan term)
	go func() {
		total, _ := lease.Result(t.Context(), node.Client, "k")
		results <- total
	}()
	short, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	_, err := lease.Result(short, node.Client, "k")
	equal(t, errors.Is(err, context.DeadlineExceeded), true)
	call(t, node.Client, extend.Action, durationpb.New(day), callboard.Timeout(20*time.Second))
	equal(t, (<-results).AsDuration(), 2*day)

	_, err = lease.Cancel.Call(t.Context(), node.Client, "unwanted", callboard.Cancellation{Reason: "moved away"})
	ok(t, err)
	_, err = lease.Result(t.Context(), node.Client, "unwanted")
	failsWith(t, err, "moved away")
}
