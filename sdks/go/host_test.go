package callboard_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"callboard.invalid/callboard"
	"callboard.invalid/callboard/callboardtest"
	"callboard.invalid/callboard/pb/controlv1"
)

func TestFailedTurnsChangeNothingAndTheHostContinues(t *testing.T) {
	// Each key is a part of the expected error.
	faults := map[string]func(*journalContext){
		"panic: boom":             func(*journalContext) { panic("boom") },
		`a\nb`:                    func(*journalContext) { panic("a\nb\xff") },
		"runtime.Goexit":          func(*journalContext) { runtime.Goexit() },
		"the state is nil":        func(ctx *journalContext) { ctx.State = nil },
		"state.hidden":            func(ctx *journalContext) { ctx.State.hidden = 1 },
		"state.Note":              func(ctx *journalContext) { ctx.State.Note = "\xff" },
		"STATE_TOO_LARGE":         func(ctx *journalContext) { ctx.State.Note = strings.Repeat("x", 3<<20) },
		"PAYLOAD_TOO_LARGE":       func(ctx *journalContext) { probe.Tell(ctx, "other", strings.Repeat("x", 2<<20)) },
		"argument[0]":             func(ctx *journalContext) { ctx.Broadcast("news", []float64{math.NaN()}) },
		"actor key":               func(ctx *journalContext) { record.Tell(ctx, "\xff", 1) },
		"invalid UTF-8":           func(ctx *journalContext) { ctx.SetReplyMetadata("a", "\xff") },
		"IdempotencyKey does not": func(ctx *journalContext) { record.Tell(ctx, "other", 1, callboard.IdempotencyKey("a")) },
	}
	node := callboardtest.Start(t, journalType(func(ctx *journalContext, fault string) (string, error) {
		ctx.State.Entries = append(ctx.State.Entries, 1)
		record.Tell(ctx, ctx.Key(), 2)
		faults[fault](ctx)
		return "", nil
	}))
	for fault := range faults {
		failsWith(t, callError(t, node.Client, probe, fault), fault)
	}
	node.Settle()
	equal(t, call(t, node.Client, record, 0), 1)
	failsWith(t, callError(t, node.Client, probe, "panic: boom"), "ACTION_ERROR") // the node keeps only the latest failures
	failures, err := controlv1.NewInsightServiceClient(node.Client.Conn()).ListFailures(t.Context(), &controlv1.ListFailuresRequest{Type: "Journal"})
	ok(t, err)
	if !strings.Contains(failures.String(), "host_test.go") {
		t.Errorf("operators cannot see the stack trace of a panic: %v", failures)
	}
}

func TestWrappedDeclaredErrorsReachTheCaller(t *testing.T) {
	errClosed := callboard.Errorf(codes.FailedPrecondition, "CLOSED", "the journal is closed")
	node := callboardtest.Start(t, journalType(func(*journalContext, string) (string, error) { return "", fmt.Errorf("probe: %w", errClosed) }))
	for _, node.Config.Unary = range []bool{false, true} {
		err := callError(t, newClient(t, node.Config), probe, "")
		if e, _ := errors.AsType[*callboard.Error](err); !errors.Is(err, errClosed) || !e.FromActor || e.Crashed || e.RequestID == "" {
			t.Errorf("got %#v", err)
		}
	}
}

func TestNamedTimersCallInternalActions(t *testing.T) {
	journals := journalType(func(ctx *journalContext, step string) (string, error) {
		if step == "set" {
			record.SetTimer(ctx, "moved", 1, callboard.After(time.Hour))
			record.SetTimer(ctx, "cancelled", 2, callboard.After(time.Hour))
		} else {
			record.SetTimer(ctx, "moved", 3, callboard.At(ctx.Now().Add(2*time.Hour)))
			ctx.CancelTimer("cancelled")
		}
		return "", nil
	})
	journals.Configure("record", callboard.Internal())
	node := callboardtest.Start(t, journals)
	failsWith(t, callError(t, node.Client, record, 0), "internal")
	node.Advance(24 * time.Hour)
	call(t, node.Client, probe, "set")
	call(t, node.Client, probe, "move")
	node.Advance(90 * time.Minute)
	equal(t, callboardtest.State(node, journals, "k").Entries, []int{})
	node.Advance(time.Hour)
	equal(t, callboardtest.State(node, journals, "k").Entries, []int{3})
}

func TestNestedCallsOfARetriedTurnAreAppliedOnce(t *testing.T) {
	firstAttempt := make(chan bool, 1)
	firstAttempt <- true
	close(firstAttempt)
	node := callboardtest.Start(t, journalType(func(ctx *journalContext, counts string) (string, error) {
		if ctx.Key() == "last" {
			return "piped " + counts, nil
		}
		pending := record.StartAsk(ctx, "a/b", 1)
		second, errSecond := record.Ask(ctx, "😀", 1)
		first, errFirst := pending.Wait()
		if err := errors.Join(errFirst, errSecond); err != nil {
			return "", err
		}
		if <-firstAttempt {
			return "", callboard.Errorf(codes.Unavailable, "BUSY", "try again").WithRetry(0)
		}
		return probe.Pipe(ctx, "last", fmt.Sprint(first, second))
	}))
	equal(t, call(t, node.Client, probe, ""), "piped 1 1")
}

func TestARetriedSagaStepKeepsItsKeyAndItsNestedCalls(t *testing.T) {
	node := callboardtest.Start(t, journalType(func(ctx *journalContext, _ string) (string, error) {
		count, err := record.Ask(ctx, "other", 1)
		return fmt.Sprint(ctx.IdempotencyKey(), " ", count), err
	}))
	equal(t, call(t, node.Client, probe, "", callboard.IdempotencyKey("own")), "own 1")
	for range 2 {
		equal(t, call(t, node.Client, probe, "", callboard.Metadata("callboard-key", "step")), "step 2")
	}
}

func TestDrainFinishesRunningTurnsAndFailsTheProbe(t *testing.T) {
	node := callboardtest.Start(t)
	started, release := make(chan none), make(chan none)
	host, err := callboard.NewHost(node.Config, journalType(func(ctx *journalContext, _ string) (string, error) {
		close(started)
		<-release
		return "finished", ctx.Err()
	}))
	ok(t, err)
	status := func() int {
		response := httptest.NewRecorder()
		host.HealthHandler().ServeHTTP(response, httptest.NewRequest("GET", "/", nil))
		return response.Code
	}
	equal(t, status(), 503)
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- host.Run(ctx) }()
	<-host.Ready()
	equal(t, status(), 200)
	pending := probe.Start(t.Context(), node.Client, "k", "")
	<-started
	stop()
	equal(t, status(), 503)
	close(release)
	reply, err := pending.Wait()
	ok(t, errors.Join(err, <-ended))
	equal(t, reply, "finished")
}

func TestMistakesInTypesAreReportedBeforeConnecting(t *testing.T) {
	for text, spoil := range map[string]func(*callboard.Type[journal]){
		`declared for the type "Journal"`: func(j *callboard.Type[journal]) { j.Name = "Other" },
		"a pool has no state":             func(j *callboard.Type[journal]) { j.Kind = callboard.Pooled },
		"negative":                        func(j *callboard.Type[journal]) { j.Outcomes = -1 },
	} {
		journals := journalType(nil)
		spoil(journals)
		_, err := callboard.NewHost(callboard.Config{IgnoreEnv: true}, journals)
		failsWith(t, err, text)
	}
}
