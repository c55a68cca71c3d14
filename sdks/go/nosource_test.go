package callboard_test

import (
	"testing"

	"callboard.invalid/callboard"
	"callboard.invalid/callboard/callboardtest"
)

func TestAlwaysReplayWarnsOfAMissingSource(t *testing.T) {
	for options, want := range map[*callboardtest.Options]int{&alwaysReplay: 1, {}: 0} {
		node := callboardtest.StartWith(t, *options, defineWithoutSource())
		_, err := shipped.Run(t.Context(), node.Client, "r", none{})
		ok(t, err)
		status, err := shipped.Status.Call(t.Context(), node.Client, "r", none{})
		ok(t, err)
		equal(t, len(status.Warnings), want)
		for _, warning := range status.Warnings {
			equal(t, warning.Reason, "SOURCE_NOT_CHECKED")
		}
	}
}

var shipped = callboard.NewWorkflow[none, none]("Shipped")

// The stack traces of the remaining code name a folder that does not exist, as in a container.
//
//line /removed/flow.go:1
func defineWithoutSource() *callboard.WorkflowType[none, none] { return defineShipped() }

func defineShipped() *callboard.WorkflowType[none, none] {
	return shipped.Define(func(*workflow, none) (none, error) { return none{}, nil })
}
