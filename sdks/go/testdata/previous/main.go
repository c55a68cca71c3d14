// Command previous is a host from before a deploy. It must be another program, because the tests may not have its error type.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"time"

	"google.golang.org/grpc/codes"

	"callboard.invalid/callboard"
)

type declined struct{ Amount int }

func (declined) Error() string { return "declined" }

func charge(*callboard.StepContext) (string, error) {
	return "", callboard.Errorf(codes.Aborted, "DECLINED", "%w", fmt.Errorf("charge: %w", declined{42}))
}

func main() {
	child := callboard.NewWorkflow[string, string]("Charge")
	host, err := callboard.NewHost(callboard.Config{Server: os.Args[1], IgnoreEnv: true},
		child.Define(func(wf *callboard.Workflow, _ string) (string, error) { return callboard.Step(wf, "charge", charge) }),
		callboard.NewWorkflow[string, string]("Pay").Define(func(wf *callboard.Workflow, source string) (string, error) {
			// The errors are stored, and the next deploy handles them.
			if source == "child" {
				_, _ = child.Child("", "").Call(wf, "charge")
			} else {
				_, _ = callboard.Step(wf, "charge", charge)
			}
			return "", wf.Sleep("deploy", time.Hour)
		}))
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	go func() {
		<-host.Ready()
		fmt.Println("ready")
		_, _ = io.Copy(io.Discard, os.Stdin) // ends with the test
		stop()
	}()
	if err := host.Run(ctx); err != nil {
		log.Fatal(err)
	}
}
