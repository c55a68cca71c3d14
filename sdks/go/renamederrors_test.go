package callboard_test

import (
	"errors"
	"fmt"
	"io"
	"net/url"
	"os/exec"
	"testing"
	"time"

	"callboard.invalid/callboard"
	"callboard.invalid/callboard/callboardtest"
)

var pay = callboard.NewWorkflow[string, string]("Pay")

// refusal lets a type inside a function be an error.
type refusal struct{}

func (refusal) Error() string { return "declined" }

type renamedError struct{ Amount int }

func (renamedError) Error() string { return "declined" }

func finds[T error](err error) any { return errors.As(err, new(T)) }

// paying returns a workflow that inspects the error of a step, and then waits for a deploy.
func paying(failure error, inspect func(id string, err error) any) callboard.AnyType {
	return pay.Define(func(wf *workflow, source string) (string, error) {
		_, err := callboard.StepWith(wf, "charge", singleAttempt, func(*stepContext) (string, error) { return "", failure })
		return fmt.Sprint(inspect(source, err)), wf.Sleep("deploy", time.Hour)
	})
}

// expectPayment checks the result of a run, and its only warning, which is "" for none.
func expectPayment(t *testing.T, node *callboardtest.Node, id, result, warning string) {
	t.Helper()
	got, err := pay.Result(t.Context(), node.Client, id)
	ok(t, err)
	equal(t, got, result)
	run, err := pay.Status.Call(t.Context(), node.Client, id, none{})
	ok(t, err)
	if warning == "" {
		equal(t, fmt.Sprint(id, run.Warnings), id+"[]")
	} else {
		failsWith(t, fmt.Errorf("%s %v", id, run.Warnings), "ERROR_NOT_RESTORED "+warning)
	}
}

func startPayment(t *testing.T, node *callboardtest.Node, id string) {
	_, err := pay.Start.Call(t.Context(), node.Client, id, id)
	ok(t, err)
	node.Settle()
}

func TestARenamedOrMovedErrorTypeWarns(t *testing.T) {
	type declined struct{ refusal }
	type check = func(error) any
	errDeclined := errors.New("declined")
	is := func(target error) check { return func(err error) any { return errors.Is(err, target) } }
	for name, deploy := range map[string]struct {
		failure       error
		before, after check
		warning       string
	}{
		"renamed":   {declined{}, finds[declined], finds[renamedError], "a stored error has the type callboard.invalid/callboard_test.declined"},
		"sentinel":  {declined{}, is(declined{}), is(renamedError{}), "a stored error has the type callboard.invalid/callboard_test.declined"},
		"reworded":  {errGone, is(errGone), is(errors.New("deleted")), `a stored error does not match *errors.errorString("deleted")`},
		"retyped":   {errDeclined, is(errDeclined), is(refusal{}), "a stored error does not match callboard_test.refusal"},
		"other":     {errGone, is(errors.New("deleted")), is(errors.New("deleted")), ""},
		"moved":     {&exec.Error{Name: "pay", Err: io.EOF}, finds[*exec.Error], finds[*url.Error], "a stored error has the type *os/exec.Error"},
		"unrelated": {declined{}, finds[declined], finds[*url.Error], ""},
	} {
		node := callboardtest.Start(t, paying(deploy.failure, func(_ string, err error) any { return deploy.before(err) }))
		startPayment(t, node, name)
		node.Deploy(paying(nil, func(_ string, err error) any { return deploy.after(err) }))
		node.Advance(time.Hour)
		expectPayment(t, node, name, "false", deploy.warning)
	}
}

func TestAskingForASimilarErrorTypeDoesNotWarn(t *testing.T) {
	type unlisted struct{ refusal }
	for _, failure := range []error{httpError{402}, &renamedError{42}, unlisted{}} {
		node := callboardtest.Start(t, paying(failure, func(_ string, err error) any { return finds[retryError](err) }))
		startPayment(t, node, "unchanged")
		node.Advance(time.Hour)
		expectPayment(t, node, "unchanged", "false", "")
	}
}

func TestOnlyARenamedFieldOfAnErrorWarns(t *testing.T) {
	// The types in this function share their name, as the versions of one type do.
	type declined struct {
		refusal
		Amount, Tax int
	}
	checks := map[string]func(error) any{
		"unchanged": func(err error) any { return extract[declined](err).Amount },
		"renamed": func(err error) any {
			type declined struct {
				refusal
				Cents, Tax int
			}
			return extract[declined](err).Cents
		},
		"added": func(err error) any {
			type declined struct {
				refusal
				Amount, Tax, Fee int
			}
			return extract[declined](err).Amount
		},
		"removed": func(err error) any {
			type declined struct {
				refusal
				Tax int
			}
			return extract[declined](err).Tax
		},
	}
	node := callboardtest.Start(t, paying(fmt.Errorf("charge: %w", declined{Amount: 42}), func(_ string, err error) any { return checks["unchanged"](err) }))
	for id := range checks {
		startPayment(t, node, id)
	}
	node.Deploy(paying(nil, func(id string, err error) any { return checks[id](err) }))
	node.Advance(time.Hour)
	expectPayment(t, node, "renamed", "0", `the stored callboard.invalid/callboard_test.declined has the field "Amount"`)
	expectPayment(t, node, "unchanged", "42", "")
	expectPayment(t, node, "added", "42", "")
	expectPayment(t, node, "removed", "0", "")
}
