package callboard_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math/big"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
	_ "time/tzdata"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"callboard.invalid/callboard"
	"callboard.invalid/callboard/callboardtest"
)

var singleAttempt = callboard.StepOptions[string]{Retry: callboard.RetryPolicy{Attempts: 1}}

func changeInStep[T any](wf *workflow, argument T, change func(T) string) (string, error) {
	return callboard.StepWithArgument(wf, "change", argument, singleAttempt, func(_ *stepContext, value T) (string, error) { return change(value), nil })
}

func TestAStepChangesOnlyItsCopyOfTheArgument(t *testing.T) {
	type draft struct {
		Tags  []string
		Extra map[string]any
		Total *big.Int
		Terms []*durationpb.Duration
	}
	node := startRun(t, callboardtest.Options{}, func(wf *workflow, _ string) (string, error) {
		own := &draft{nil, map[string]any{"n": 1}, big.NewInt(5), []*durationpb.Duration{{Seconds: 3}}}
		seen, err := changeInStep(wf, own, func(d *draft) string {
			d.Extra["n"], d.Terms[0].Seconds = d.Extra["n"].(int)+1, 4
			return fmt.Sprint(d.Tags == nil, d.Total.SetInt64(6))
		})
		return fmt.Sprintln(seen, own.Extra, own.Total, own.Terms[0].Seconds), err
	})
	equal(t, runResult(t, node)+warnings(t, node).Error(), "true 6 map[n:1] 5 3\n[]")
}

type opaqueCount struct{ count *int }

func (c opaqueCount) MarshalJSON() ([]byte, error) { return json.Marshal(c.count) }

func TestAChangeToASharedArgumentWarns(t *testing.T) {
	node := startRun(t, callboardtest.Options{}, func(wf *workflow, _ string) (string, error) {
		return changeInStep(wf, opaqueCount{new(1)}, func(c opaqueCount) string { *c.count++; return "" })
	})
	runResult(t, node)
	failsWith(t, warnings(t, node), "ARGUMENTS_CHANGED")
}

func TestACaughtErrorCanBeTheArgumentOfAStep(t *testing.T) {
	node := startRun(t, alwaysReplay, func(wf *workflow, _ string) (string, error) {
		_, caught := callboard.StepWith(wf, "pay", singleAttempt, func(*stepContext) (string, error) { return "", errGone })
		if _, err := changeInStep(wf.Scope("alone"), caught, callboard.Reason); err != nil {
			return "", err
		}
		all := []error{caught, errGone, fmt.Errorf("at %v", time.Now()), httpError{404}, nil} //callboard:ignore
		return changeInStep(wf, all, func(all []error) string { return fmt.Sprint(errors.Is(all[0], errGone), all[1] == errGone) })
	})
	equal(t, runResult(t, node)+warnings(t, node).Error(), "true true[]")
}

// readAs returns a result that earlier code has stored with other fields.
func readAs[T any](wf *workflow, name string, stored *sync.Map) {
	if _, isStored := stored.Load(name); isStored {
		_, _ = callboard.Step(wf, name, func(*stepContext) (result []T, _ error) { return })
		return
	}
	_, _ = callboard.Step(wf, name, func(*stepContext) ([]map[string]int, error) {
		stored.Store(name, true)
		return []map[string]int{{"amount": 4200, "tax": 0}}, nil
	})
}

type ownQuote struct{ Cents int }

func (*ownQuote) UnmarshalJSON([]byte) error { return nil }

func TestOnlyAnUnreadFieldOfAResultWarns(t *testing.T) {
	var stored sync.Map
	node := startRun(t, alwaysReplay, func(wf *workflow, _ string) (string, error) {
		readAs[struct{ Amount, Tax, Fee int }](wf, "added", &stored)
		readAs[struct{ Amount, Duty int }](wf, "empty", &stored)
		readAs[map[string]int](wf, "map", &stored)
		readAs[ownQuote](wf, "custom", &stored)
		readAs[*struct{ Tax int }](wf, "removed", &stored)
		return "", nil
	})
	runResult(t, node)
	failsWith(t, warnings(t, node), `FIELD_NOT_RESTORED the stored result of the operation "removed" has the field "amount"`)
}

type omittedCents struct {
	Cents int `json:",omitempty"`
}

func TestARenamedFieldWithOmitemptyWarns(t *testing.T) {
	var stored sync.Map
	node := startRun(t, alwaysReplay, func(wf *workflow, _ string) (string, error) {
		readAs[omittedCents](wf, "quote", &stored)
		return "", nil
	})
	runResult(t, node)
	failsWith(t, warnings(t, node), `FIELD_NOT_RESTORED the stored result of the operation "quote" has the field "amount"`)
}

func TestAResultThatADeployHasAddedWarns(t *testing.T) {
	hasRun := make(chan none, 1)
	node := startRun(t, alwaysReplay, func(wf *workflow, _ string) (string, error) {
		if len(hasRun) > 0 {
			return callboard.Step(wf, "book", func(*stepContext) (string, error) { return "b1", nil })
		}
		_, err := callboard.Step(wf, "book", func(*stepContext) (none, error) { hasRun <- none{}; return none{}, nil })
		return "", err
	})
	runResult(t, node)
	failsWith(t, warnings(t, node), `VALUE_NOT_RESTORED the step "book" was stored without a result`)
}

func TestARenamedFieldOfACheckpointWarns(t *testing.T) {
	node := startRun(t, callboardtest.Options{}, func(wf *workflow, _ string) (string, error) {
		return callboard.Step(wf, "copy", func(ctx *stepContext) (string, error) {
			if ctx.Attempt == 1 {
				return "", errors.Join(errGone, ctx.Heartbeat(map[string]int{"amount": 4200}))
			}
			_, err := callboard.Checkpoint[omittedCents](ctx)
			return "", err
		})
	})
	runResult(t, node)
	failsWith(t, warnings(t, node), `FIELD_NOT_RESTORED the checkpoint of the step "copy" has the field "amount"`)
}

func TestACheckpointThatDoesNotFitItsTypeWarns(t *testing.T) {
	node := startRun(t, callboardtest.Options{}, func(wf *workflow, _ string) (string, error) {
		return callboard.Step(wf, "copy", func(ctx *stepContext) (string, error) {
			if _, err := callboard.Checkpoint[int](ctx); err != nil {
				return fmt.Sprint("attempt ", ctx.Attempt), nil
			}
			return "", errors.Join(errGone, ctx.Heartbeat("page 2"))
		})
	})
	equal(t, runResult(t, node), "attempt 2")
	failsWith(t, warnings(t, node), `VALUE_NOT_RESTORED the checkpoint of the step "copy" does not fit its type`)
}

func TestOnlyACheckpointThatLosesATypeWarns(t *testing.T) {
	node := startRun(t, callboardtest.Options{}, func(wf *workflow, _ string) (string, error) {
		for i, checkpoint := range []any{nil, 3, map[string]any{"next": "a"}, map[string]any{"next": 3}} {
			save := func(ctx *stepContext) (string, error) { return "", ctx.Heartbeat(checkpoint) }
			if _, err := callboard.Step(wf, fmt.Sprint("copy", i), save); err != nil {
				return "", err
			}
		}
		return "", nil
	})
	runResult(t, node)
	failsWith(t, warnings(t, node), `FIELD_NOT_STORED the checkpoint of the step "copy3" has a value in an interface`)
}

func TestOnlyAFloatThatLosesItsPrecisionWarns(t *testing.T) {
	node := startRun(t, callboardtest.Options{}, func(wf *workflow, _ string) (string, error) {
		for _, bits := range []uint{64, 200} {
			half := func(*stepContext) (*big.Float, error) { return big.NewFloat(0.5).SetPrec(bits), nil }
			if _, err := callboard.Step(wf, fmt.Sprint(bits), half); err != nil {
				return "", err
			}
		}
		return "", nil
	})
	runResult(t, node)
	failsWith(t, warnings(t, node), `FIELD_NOT_STORED the result of the step "200" has a big.Float`)
}

func TestOnlyAResultThatLosesATypeWarns(t *testing.T) {
	node := startRun(t, alwaysReplay, func(wf *workflow, _ string) (string, error) {
		for i, value := range []any{"text", []any{true, nil}, 3} {
			_, _ = callboard.Step(wf, fmt.Sprint(i), func(*stepContext) (map[string]any, error) { return map[string]any{"n": value}, nil })
		}
		return "", nil
	})
	runResult(t, node)
	failsWith(t, warnings(t, node), `FIELD_NOT_STORED the result of the step "2"`)
}

type httpError struct{ status int }

var errGone = errors.New("gone")

func (e httpError) Error() string        { return fmt.Sprint(e.status) }
func (e httpError) Status() int          { return e.status }
func (e httpError) Is(target error) bool { return target == errGone || target == httpError{} }

type errorList []error

func (l errorList) Error() string { return fmt.Sprint([]error(l)) }

type lazyError struct{ text func() string }

func (e lazyError) Error() string { return e.text() }

type retryError struct{ Retry func() }

func (retryError) Error() string { return "try again" }

type apiError struct {
	Status  int
	APIKey  string
	Header  http.Header
	Request *http.Request
	Details map[string]string
	Cause   error

	PaymentRequest struct{ ID, IdempotencyKey string }
	Response       *http.Response
	RawHeaders     []string
	Value          any
}

func (apiError) Error() string { return "refused" }

func extract[T error](err error) T {
	own, _ := errors.AsType[T](err)
	return own
}

func TestAStoredErrorAnswersLikeTheOriginalOrWarns(t *testing.T) {
	missing := &fs.PathError{Op: "open", Err: syscall.ENOENT}
	late := &url.Error{Op: "Get", Err: &net.OpError{Op: "dial", Addr: &net.TCPAddr{Port: 1}, Err: os.ErrDeadlineExceeded}}
	ordinary := apiError{
		Header: http.Header{"Retry-After": {"3"}}, RawHeaders: []string{"Age", "1"}, Value: map[string]any{"key": "Bearer token expired"},
		PaymentRequest: struct{ ID, IdempotencyKey string }{"p1", "k1"},
	}
	allFields := func(e error) any { return fmt.Sprintf("%#v", extract[apiError](e)) }
	cases := map[string]struct {
		err   error
		check func(error) any
		warns bool
	}{
		"sentinel":  {err: missing, check: func(e error) any { return errors.Is(e, fs.ErrNotExist) && !errors.Is(e, errGone) }},
		"errno":     {err: missing, check: func(e error) any { return os.IsNotExist(extract[*fs.PathError](e)) }},
		"timeout":   {err: late, check: func(e error) any { return extract[net.Error](e).Timeout() && extract[*url.Error](e).Timeout() }},
		"address":   {err: late, check: func(e error) any { return extract[*net.OpError](e) }},
		"notNet":    {err: errGone, check: func(e error) any { return extract[net.Error](e) }},
		"dropped":   {retryError{func() {}}, func(e error) any { return errors.As(e, new(retryError)) }, true},
		"token":     {apiError{APIKey: "k"}, func(e error) any { return errors.As(e, new(apiError)) }, true},
		"ordinary":  {err: ordinary, check: allFields},
		"cookie":    {apiError{Header: http.Header{"Set-Cookie": {"a=b"}}}, allFields, true},
		"request":   {apiError{Request: new(http.Request)}, allFields, true},
		"untyped":   {apiError{Value: map[string]any{"left": 3}}, allFields, true},
		"cause":     {apiError{Cause: errors.New("password=a")}, allFields, true},
		"query":     {err: &url.Error{URL: "https://shop.invalid/?page=2", Err: errGone}, check: func(e error) any { return extract[*url.Error](e) }},
		"list":      {err: errorList{errGone, httpError{410}}, check: func(e error) any { return extract[httpError](extract[errorList](e)[1]) }},
		"json":      {err: json.Unmarshal([]byte(`""`), new(int)), check: func(e error) any { return extract[*json.UnmarshalTypeError](e) }},
		"sameType":  {err: httpError{410}, check: func(e error) any { return errors.Is(e, httpError{}) && !errors.Is(e, callboard.ErrSuspended) }},
		"ownIs":     {httpError{410}, func(e error) any { return errors.Is(e, errGone) }, true},
		"interface": {httpError{410}, func(e error) any { return errors.As(e, new(interface{ Status() int })) }, true},
		"function":  {lazyError{errGone.Error}, func(e error) any { return errors.As(e, new(lazyError)) }, true},
	}
	node := callboardtest.StartWith(t, alwaysReplay, onboard.Define(func(wf *workflow, name string) (string, error) {
		_, err := callboard.StepWith(wf, "fail", singleAttempt, func(*stepContext) (string, error) { return "", cases[name].err })
		if errors.Is(err, callboard.ErrSuspended) {
			return "", err
		}
		return fmt.Sprint(cases[name].check(err)), nil
	}))
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			answer, err := onboard.Run(t.Context(), node.Client, name, name)
			ok(t, err)
			run, err := onboard.Status.Call(t.Context(), node.Client, name, none{})
			ok(t, err)
			if c.warns {
				failsWith(t, fmt.Errorf("%v", run.Warnings), "ERROR_NOT_RESTORED")
			} else {
				equal(t, fmt.Sprint(answer, run.Warnings), fmt.Sprint(c.check(c.err), "[]"))
			}
		})
	}
}

// inspectFailure returns what a function reads from the error of a step.
func inspectFailure(t *testing.T, failure error, inspect func(error) string) string {
	return runResult(t, startRun(t, alwaysReplay, func(wf *workflow, _ string) (string, error) {
		_, err := callboard.StepWith(wf, "fail", singleAttempt, func(*stepContext) (string, error) { return "", failure })
		if errors.Is(err, callboard.ErrSuspended) {
			return "", err
		}
		return inspect(err), nil
	}))
}

func TestOnlyTheCauseOfAStepsErrorHasItsGRPCCode(t *testing.T) {
	equal(t, inspectFailure(t, fmt.Errorf("load: %w", status.Error(codes.NotFound, "x")), func(err error) string {
		return fmt.Sprint(status.Code(err), status.Code(errors.Unwrap(err)))
	}), "Internal NotFound")
}

func TestAStoredErrorHasNoCredentials(t *testing.T) {
	failure := &url.Error{Op: "Get", URL: "https://hunter2@shop.invalid/pay?appid=hunter2", Err: apiError{
		Status: 401, APIKey: "hunter2", Header: http.Header{"X-Api-Key": {"hunter2"}}, Cause: errors.New("host=db password=hunter2"),
		Details:    map[string]string{"access_token": "hunter2", "source": "postgres://ada:hunter2@db/shop", "next": "/pay?id=7"},
		RawHeaders: []string{"Authorization", "hunter2"}, Value: []any{`{"password": "hunter2"}`, "Bearer hunter2"},
	}}
	seen := inspectFailure(t, failure, func(err error) string {
		own := extract[apiError](err)
		return fmt.Sprintln(err, errors.Unwrap(err), extract[*url.Error](err).URL, own.RawHeaders, own.Value, own.APIKey, own.Header, own.Cause, own.Details, own.Status)
	})
	equal(t, strings.ReplaceAll(seen, "hunter2", ""), seen)
	failsWith(t, errors.New(seen), "next:/pay?id=7 source:postgres://REDACTED@db/shop] 401")
}

func TestAStoredResponseKeepsItsOrdinaryHeaders(t *testing.T) {
	request, err := http.NewRequest(http.MethodGet, "https://ada:hunter2@shop.invalid/?key=hunter2&page=2", nil)
	ok(t, err)
	request.SetBasicAuth("ada", "hunter2")
	response := &http.Response{StatusCode: 429, Header: http.Header{"Retry-After": {"3"}, "Set-Cookie": {"a=hunter2"}}, Request: request}
	equal(t, inspectFailure(t, apiError{Response: response}, func(err error) string {
		seen := extract[apiError](err).Response
		return fmt.Sprint(seen.StatusCode, seen.Header, seen.Request.URL, seen.Request.Header)
	}), "429 map[Retry-After:[3] Set-Cookie:[REDACTED]] https://shop.invalid/?key=REDACTED&page=2 map[Authorization:[REDACTED]]")
}

func TestTimesWithLocationsAreStoredAsPlainJSON(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	ok(t, err)
	node := startRun(t, callboardtest.Options{}, func(wf *workflow, _ string) (string, error) {
		_, _ = callboard.Step(wf, "times", func(*stepContext) ([]time.Time, error) {
			return slices.Repeat([]time.Time{time.Date(2027, 3, 1, 9, 0, 0, 0, berlin)}, 500), nil
		})
		return nap(wf)
	})
	node.Settle()
	node.Deploy(onboard.Define(func(wf *workflow, _ string) (string, error) {
		stored, _ := callboard.Step(wf, "times", func(*stepContext) (*callboard.Payload, error) { return nil, nil })
		times, err := callboard.Decode[[500]time.Time](stored) // as release 0.2.0 reads a result
		return times[499].Format(time.RFC3339), errors.Join(err, wf.Sleep("nap", day))
	}))
	node.Advance(2 * day)
	equal(t, runResult(t, node), "2027-03-01T09:00:00+01:00")
}

type ownDecoder struct{ At time.Time }

func (d *ownDecoder) UnmarshalJSON(data []byte) error {
	return json.Unmarshal(data, (*struct{ At time.Time })(d))
}

func TestAResultKeepsItsLocation(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	ok(t, err)
	winter := time.Date(2027, 3, 1, 9, 0, 0, 0, berlin)
	node := startRun(t, alwaysReplay, func(wf *workflow, _ string) (string, error) {
		times, timesErr := echo(wf, "times", [3]time.Time{winter, winter.UTC(), winter})
		many, manyErr := echo(wf, "many", [1000]time.Time(slices.Repeat([]time.Time{winter}, 1000)))
		own, ownErr := echo(wf, "own", ownDecoder{winter})
		return fmt.Sprint(times[2].AddDate(0, 1, 0), own.At.Equal(winter), many[999].Location()), errors.Join(timesErr, manyErr, ownErr)
	})
	equal(t, runResult(t, node), "2027-04-01 09:00:00 +0200 CEST true Europe/Berlin")
}

func TestAStepHasTheDeadlineOfItsTimeout(t *testing.T) {
	hasDeadline := make(chan bool, 1)
	node := startRun(t, callboardtest.Options{}, func(wf *workflow, _ string) (string, error) {
		options := singleAttempt
		options.Timeout = 50 * time.Millisecond
		_, err := callboard.StepWith(wf, "slow", options, func(ctx *stepContext) (string, error) {
			<-ctx.Done()
			_, found := ctx.Deadline()
			hasDeadline <- found && ctx.Err() == context.DeadlineExceeded
			return "", ctx.Err()
		})
		return callboard.Reason(err), nil
	})
	equal(t, runResult(t, node), "STEP_TIMED_OUT")
	equal(t, <-hasDeadline, true)
}

func TestAContextPassesItsValuesWithoutAWarning(t *testing.T) {
	type tenant struct{}
	seen := make(chan string, 1)
	node := startRun(t, callboardtest.Options{}, func(wf *workflow, _ string) (string, error) {
		ctx, cancel := context.WithCancel(context.WithValue(context.Background(), tenant{}, "acme"))
		defer cancel()
		_, err := bid.Wait(wf)
		wf = wf.WithContext(ctx)
		undoable := callboard.StepOptions[string]{Undo: func(ctx *stepContext, result *string) error {
			seen <- fmt.Sprint(*result, " ", ctx.Value(tenant{}))
			return nil
		}}
		return callboard.StepWith(wf.Shielded(), "cleanup", undoable, func(ctx *stepContext) (string, error) {
			return fmt.Sprint(err != nil, " ", ctx.Value(tenant{})), nil
		})
	})
	node.Settle()
	_, err := callboard.NewAction[none, none]("Onboard", "cancel").Call(t.Context(), node.Client, "k", none{})
	ok(t, err)
	equal(t, <-seen+warnings(t, node).Error(), "true acme acme[]")
}

func TestValuesThatCannotBeStoredAreExplained(t *testing.T) {
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	ok(t, err)
	defer log.Close()
	definition := onboard.Define(func(wf *workflow, _ string) (string, error) {
		_, _ = callboard.Step(wf, "beat", func(ctx *stepContext) (none, error) {
			_ = ctx.Heartbeat(struct{ Err error }{errGone})
			return none{}, nil
		})
		_, err := echo(wf, "hidden", struct{ status int }{1})
		return "", err
	})
	node := callboardtest.Start(t, definition)
	node.Config.Logger = slog.New(slog.NewTextHandler(log, nil))
	node.Deploy(definition)
	_, err = onboard.Run(t.Context(), node.Client, "k", "")
	failsWith(t, err, "argument.status: a replay cannot compare an unexported field")
	text, err := os.ReadFile(log.Name())
	ok(t, err)
	failsWith(t, errors.New(string(text)), "checkpoint.Err: JSON cannot hold a value of type error")
}
