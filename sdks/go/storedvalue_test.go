package callboard_test

import (
	"fmt"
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

func TestAStoredNullIsNotReadAsZero(t *testing.T) {
	node := callboardtest.Start(t, chargeAs[*int](nil, new(atomic.Int32)), journalType(nil))
	call(t, node.Client, onboard.Start, "")
	node.Settle()
	node.Deploy(chargeAs(30, new(atomic.Int32)))
	node.Advance(10 * time.Minute)
	_, err := onboard.Result(t.Context(), node.Client, "k")
	failsWith(t, err, `the stored result of the step "charge" does not fit its type`)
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

// receiving returns a workflow with the input type In that receives a signal of the type S.
func receiving[In, S any]() callboard.AnyType {
	return callboard.NewWorkflow[In, string]("Flow").Define(func(wf *workflow, _ In) (string, error) {
		if _, err := callboard.NewSignal[S]("Flow", "charged").Wait(wf.Scope("first")); err != nil {
			return "", err
		}
		return "", wf.Sleep("deploy", time.Hour)
	})
}

func TestARenamedFieldOfAnInputOrASignalWarnsOnlyAfterADeploy(t *testing.T) {
	type charge struct{ ChargeID string }
	type renamed struct{ PaymentID string }
	flow := callboard.NewWorkflow[charge, string]("Flow")
	for name, c := range map[string]struct {
		before, after callboard.AnyType
		subject       string
	}{
		"input":     {receiving[charge, charge](), receiving[renamed, charge](), "the input"},
		"signal":    {receiving[renamed, charge](), receiving[renamed, renamed](), `the signal "charged"`},
		"unchanged": {receiving[renamed, renamed](), receiving[renamed, renamed](), ""},
	} {
		t.Run(name, func(t *testing.T) {
			node := callboardtest.Start(t, c.before)
			call(t, node.Client, flow.Start, charge{"c1"})
			call(t, node.Client, callboard.NewSignal[charge]("Flow", "charged").Action, charge{"c1"})
			node.Settle()
			node.Deploy(c.after)
			node.Advance(time.Hour)
			_, err := flow.Result(t.Context(), node.Client, "k")
			ok(t, err)
			found := call(t, node.Client, flow.Status, none{}).Warnings
			if c.subject == "" {
				equal(t, fmt.Sprint(found), "[]")
			} else {
				failsWith(t, fmt.Errorf("%v", found), "FIELD_NOT_RESTORED "+c.subject+` has the field "ChargeID"`)
			}
		})
	}
}

func TestOnlyARemovedFieldOfAnInputOrASignalWarns(t *testing.T) {
	type order struct{ Item string }
	type gift struct {
		Item string
		Gift bool
	}
	type extended struct {
		Item           string
		Extra0, Absent int
	}
	flow := callboard.NewWorkflow[map[string]any, string]("Flow")
	for name, c := range map[string]struct {
		before, after callboard.AnyType
		extraFields   int
		warning       string
	}{
		"input":        {receiving[gift, order](), receiving[order, order](), 40, `the input has the field "gift"`},
		"signal":       {receiving[order, gift](), receiving[order, order](), 40, `the signal "charged" has the field "gift"`},
		"never read":   {receiving[order, order](), receiving[order, order](), 40, ""},
		"added":        {receiving[order, order](), receiving[extended, gift](), 40, ""},
		"added to 300": {receiving[order, order](), receiving[extended, gift](), 300, ""},
	} {
		t.Run(name, func(t *testing.T) {
			sent := map[string]any{"item": "tea", "gift": true}
			for i := range c.extraFields {
				sent[fmt.Sprint("extra", i)] = 1
			}
			node := callboardtest.Start(t, c.before)
			call(t, node.Client, flow.Start, sent)
			call(t, node.Client, callboard.NewSignal[map[string]any]("Flow", "charged").Action, sent)
			node.Settle()
			node.Deploy(c.after)
			node.Advance(time.Hour)
			_, err := flow.Result(t.Context(), node.Client, "k")
			ok(t, err)
			found := fmt.Errorf("%v", call(t, node.Client, flow.Status, none{}).Warnings)
			if c.warning == "" {
				equal(t, found.Error(), "[]")
			} else {
				failsWith(t, found, "FIELD_NOT_RESTORED "+c.warning)
			}
		})
	}
}

func asking[Out any]() callboard.AnyType {
	return callboard.NewWorkflow[none, string]("Flow").Define(func(wf *workflow, _ none) (string, error) {
		if _, err := callboard.NewWorkflow[none, Out]("Quote").Child("", none{}).Call(wf, "quote"); err != nil {
			return "", err
		}
		return "", wf.Sleep("deploy", time.Hour)
	})
}

func TestOnlyARemovedFieldOfAChildsResultWarns(t *testing.T) {
	type order struct{ Item string }
	type gift struct{ Item, Gift string }
	flow := callboard.NewWorkflow[none, string]("Flow")
	quote := callboard.NewWorkflow[none, gift]("Quote").Define(func(*workflow, none) (gift, error) { return gift{"tea", "yes"}, nil })
	for warning, before := range map[string]callboard.AnyType{`has the field "Gift"`: asking[gift](), "[]": asking[order]()} {
		node := callboardtest.Start(t, quote, before)
		call(t, node.Client, flow.Start, none{})
		node.Settle()
		node.Deploy(quote, asking[order]())
		node.Advance(time.Hour)
		_, err := flow.Result(t.Context(), node.Client, "k")
		ok(t, err)
		failsWith(t, fmt.Errorf("%v", call(t, node.Client, flow.Status, none{}).Warnings), warning)
	}
}
