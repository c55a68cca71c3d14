package callboard_test

import (
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"callboard.invalid/callboard"
	"callboard.invalid/callboard/callboardtest"
)

// replaceHostDuringStep returns when the drain of the host with the step's first attempt has timed out.
func replaceHostDuringStep(t *testing.T, options callboard.StepOptions[string], first func(*stepContext) (string, error)) *callboardtest.Node {
	started := make(chan none, 1)
	definition := onboard.Define(func(wf *workflow, _ string) (string, error) {
		return callboard.StepWith(wf, "book", options, func(ctx *stepContext) (string, error) {
			if ctx.Attempt > 1 {
				return "repeated", nil
			}
			started <- none{}
			<-ctx.Done()
			return first(ctx)
		})
	})
	node := callboardtest.Start(t, definition)
	node.Config.DrainTimeout = time.Millisecond
	node.Deploy(definition)
	call(t, node.Client, onboard.Start, "")
	<-started
	node.Deploy(definition)
	return node
}

func TestAStepThatOutlivesTheDrainIsUndoneWithItsResult(t *testing.T) {
	release, undone := make(chan none), make(chan string, 1)
	options := singleAttempt
	options.Undo = func(_ *stepContext, result *string) error {
		if result != nil {
			undone <- *result
		}
		return nil
	}
	node := replaceHostDuringStep(t, options, func(*stepContext) (string, error) {
		<-release
		return "booked", nil
	})
	// On a slow machine, the run may have failed already, which also compensates the step.
	_, _ = callboard.NewAction[none, none]("Onboard", "cancel").Call(t.Context(), node.Client, "k", none{})
	close(release)
	select {
	case result := <-undone:
		equal(t, result, "booked")
	case <-time.After(time.Minute):
		t.Fatal("no compensation received the result")
	}
}

func TestAStepThatTheDrainAbortsIsRepeated(t *testing.T) {
	undoable := callboard.StepOptions[string]{Undo: func(*stepContext, *string) error { return nil }}
	node := replaceHostDuringStep(t, undoable, func(ctx *stepContext) (string, error) {
		return "", callboard.Errorf(codes.Aborted, "NOT_BOOKED", "%w", ctx.Err())
	})
	equal(t, runResult(t, node), "repeated")
}
