package callboard_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"callboard.invalid/callboard"
	"callboard.invalid/callboard/callboardtest"
)

// chargeAs returns a workflow whose step has the result type T.
func chargeAs[T any](result T, fallbacks *atomic.Int32) callboard.AnyType {
	return onboard.Define(func(wf *workflow, _ string) (string, error) {
		// This warning has the same reason, and must not suppress the blocking notice.
		_, _ = callboard.NewAction[int, string]("Journal", "record").With("k", 1).Call(wf, "record")
		if _, err := callboard.Step(wf, "charge", func(*stepContext) (T, error) { return result, nil }); err != nil {
			return callboard.Step(wf, "fallback", func(*stepContext) (string, error) { fallbacks.Add(1); return "", nil })
		}
		return "charged", wf.Sleep("deploy", 10*time.Minute)
	})
}

func TestAHandledErrorOfAStoredResultBlocksTheRun(t *testing.T) {
	var fallbacks atomic.Int32
	node := callboardtest.Start(t, chargeAs("secret", &fallbacks), journalType(nil))
	call(t, node.Client, onboard.Start, "")
	node.Settle()
	failsWith(t, warnings(t, node), `VALUE_NOT_RESTORED the reply of the call "record" does not fit its type`)

	node.Deploy(chargeAs(0, &fallbacks))
	node.Advance(10 * time.Minute)
	_, err := onboard.Result(t.Context(), node.Client, "k")
	failsWith(t, err, `the stored result of the step "charge" does not fit its type`)
	equal(t, callboard.Reason(err), "RUN_BLOCKED")
	equal(t, strings.Contains(err.Error(), "secret"), false)

	node.Deploy(chargeAs("", &fallbacks))
	node.Advance(10 * time.Minute)
	equal(t, runResult(t, node), "charged")
	equal(t, fallbacks.Load(), 0)
}

func TestARenamedFieldOfAChildsResultWarns(t *testing.T) {
	type quote struct{ Amount int }
	child := callboard.NewWorkflow[none, quote]("Quote").Define(func(*workflow, none) (quote, error) { return quote{4200}, nil })
	node := callboardtest.Start(t, child, onboard.Define(func(wf *workflow, _ string) (string, error) {
		_, err := callboard.NewWorkflow[none, struct{ Cents int }]("Quote").Child("", none{}).Call(wf, "quote")
		return "", err
	}))
	call(t, node.Client, onboard.Start, "")
	runResult(t, node)
	failsWith(t, warnings(t, node), `FIELD_NOT_RESTORED the stored result of the operation "quote" has the field "Amount"`)
}
