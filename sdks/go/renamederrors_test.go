package callboard_test

import (
	"bufio"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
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

// paying returns a workflow that inspects the error of a step or a child, and then waits for a deploy.
func paying(failure error, inspect func(id string, err error) any) callboard.AnyType {
	return pay.Define(func(wf *workflow, source string) (_ string, err error) {
		if source == "child" {
			_, err = callboard.NewWorkflow[string, string]("Charge").Child("", "").Call(wf, "charge")
		} else {
			_, err = callboard.StepWith(wf, "charge", singleAttempt, func(*stepContext) (string, error) { return "", failure })
		}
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

// runPrevious starts the runs on the host in testdata/previous, and stops that host.
func runPrevious(t *testing.T, program string, ids ...string) *callboardtest.Node {
	node := callboardtest.Start(t)
	host := exec.CommandContext(t.Context(), program, node.Config.Server)
	host.Stderr = t.Output()
	input, err := host.StdinPipe()
	ok(t, err)
	output, err := host.StdoutPipe()
	ok(t, err)
	ok(t, host.Start())
	_, err = bufio.NewReader(output).ReadString('\n')
	ok(t, err)
	for _, id := range ids {
		startPayment(t, node, id)
	}
	ok(t, input.Close())
	ok(t, host.Wait())
	return node
}

func TestARenamedOrMovedErrorTypeWarns(t *testing.T) {
	program := filepath.Join(t.TempDir(), "previous")
	if output, err := exec.Command("go", "build", "-buildvcs=false", "-ldflags=-s -w", "-o", program, "./testdata/previous").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, output)
	}
	type declined struct{ refusal }
	checks := map[string]func(error) any{
		"renamed": finds[renamedError], "moved": finds[declined], "child": finds[renamedError], "unrelated": finds[apiError],
		"sentinel": func(err error) any { return errors.Is(err, renamedError{}) },
	}
	deployed := paying(nil, func(id string, err error) any { return checks[id](err) })

	node := runPrevious(t, program, "renamed", "moved", "sentinel", "child", "unrelated")
	node.Deploy(deployed, callboard.NewWorkflow[string, string]("Charge").Define(func(*workflow, string) (string, error) { return "", nil }))
	node.Advance(time.Hour)
	for _, id := range []string{"renamed", "moved", "sentinel", "child"} {
		expectPayment(t, node, id, "false", "a stored error has the type main.declined, which this program no longer has")
	}
	expectPayment(t, node, "unrelated", "false", "")

	// A host without the child's workflow belongs to another application.
	node = runPrevious(t, program, "child")
	node.Deploy(deployed)
	node.Advance(time.Hour)
	expectPayment(t, node, "child", "false", "")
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
