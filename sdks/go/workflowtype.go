package callboard

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"callboard.invalid/callboard/internal/sourcecheck"
	"callboard.invalid/callboard/pb/typev1"
)

// resultPollTimeout is the timeout of each request in a wait for a result.
const resultPollTimeout = 30 * time.Second

// WorkflowRef identifies a workflow with the input type In and the result type Out. Hosts and callers share it. The
// key of its actions is the id of a run.
type WorkflowRef[In, Out any] struct {
	Start  Action[In, RunStarted] // starts the run, unless it exists; another input fails with RUN_CONFLICT
	Status Action[None, RunStatus]
	Cancel Action[Cancellation, None]
	name   string
}

// NewWorkflow declares a workflow.
func NewWorkflow[In, Out any](name string) WorkflowRef[In, Out] {
	return WorkflowRef[In, Out]{
		Start:  NewAction[In, RunStarted](name, "start"),
		Status: NewAction[None, RunStatus](name, "status"),
		Cancel: NewAction[Cancellation, None](name, "cancel"),
		name:   name,
	}
}

// RunStarted is the reply to a start.
type RunStarted struct {
	ID      string `json:"id"`
	Status  string `json:"status"`
	Created bool   `json:"created"` // false if the run already existed
}

// RunStatus describes a run and the operations that it waits for. Times are Unix milliseconds, or 0.
type RunStatus struct {
	ID         string `json:"id"`
	Status     string `json:"status"`
	Reason     string `json:"reason"`
	StartedAt  int64  `json:"startedAt"`
	FinishedAt int64  `json:"finishedAt"`
	Waiting    []struct {
		Name  string `json:"name"`
		Kind  string `json:"kind"`
		State string `json:"state"`
		DueAt int64  `json:"dueAt"`
	} `json:"waiting"`
	CustomStatus  json.RawMessage `json:"customStatus,omitempty"` // JSON or ProtoJSON
	Warnings      []RunWarning    `json:"warnings,omitempty"`
	UnreadSignals map[string]int  `json:"unreadSignals,omitempty"` // counts by name
	Failing       bool            `json:"failing,omitempty"`       // a step keeps failing
}

// RunWarning describes code that a replay may not repeat.
type RunWarning struct {
	Reason  string `json:"reason"`
	Message string `json:"message"`
}

// Cancellation is the request to cancel a run.
type Cancellation struct {
	Reason string `json:"reason,omitempty"`
}

// Run starts the run, unless it exists, and waits like [WorkflowRef.Result].
func (w WorkflowRef[In, Out]) Run(ctx context.Context, c *Client, id string, in In) (Out, error) {
	return awaitRun(ctx, c, NewAction[In, Out](w.name, "run"), id, in)
}

// Result waits for the run's result or error, until ctx ends.
func (w WorkflowRef[In, Out]) Result(ctx context.Context, c *Client, id string) (Out, error) {
	return awaitRun(ctx, c, NewAction[None, Out](w.name, "result"), id, None{})
}

func awaitRun[In, Out any](ctx context.Context, c *Client, action Action[In, Out], id string, in In) (Out, error) {
	poll := Option{"Timeout", func(o *options) {
		o.timeout = resultPollTimeout
		o.unordered = true
	}}
	for {
		out, err := action.Call(ctx, c, id, in, poll)
		e, _ := errors.AsType[*Error](err)
		if e == nil || !e.is("DEADLINE_EXCEEDED") || e.Metadata["operation"] != "" || ctx.Err() != nil {
			return out, err
		}
	}
}

// Signal identifies a signal whose value is a T. Callers send it as an action, with the id of a run as the key.
type Signal[T any] struct {
	Action[T, None]
	signal string
}

// NewSignal declares a signal of a workflow.
func NewSignal[T any](workflow, name string) Signal[T] {
	return Signal[T]{NewAction[T, None](workflow, "signal."+name), name}
}

// SignalWithStart sends a signal to a run, and first starts the run unless it exists. An existing run ignores the input.
func SignalWithStart[In, Out, T any](
	ctx context.Context, c *Client, w WorkflowRef[In, Out], id string, in In, signal Signal[T], value T, opts ...Option,
) (RunStarted, error) {
	input, inputErr := encode("input", in)
	payload, valueErr := encode("value", value)
	if err := errors.Join(inputErr, valueErr); err != nil {
		return RunStarted{}, invalidCall(err)
	}
	argument := &typev1.SignalWithStart{Signal: signal.signal, Value: payload, Input: input}
	return NewAction[*typev1.SignalWithStart, RunStarted](w.name, "signalWithStart").Call(ctx, c, id, argument, opts...)
}

// AnySignal is a [Signal] with any value type.
type AnySignal interface {
	define(*registry) *typev1.SignalDefinition
}

func (s Signal[T]) define(r *registry) *typev1.SignalDefinition {
	return &typev1.SignalDefinition{Name: s.signal, InputType: r.include(descriptorOf[T]())}
}

// WorkflowType is a workflow that a host can run. [WorkflowRef.Define] creates one.
type WorkflowType[In, Out any] struct {
	Retention   time.Duration // how long a finished run is kept; the default is 30 days
	Tool        *Tool         // makes the workflow a tool of the MCP endpoint
	CallHistory *CallHistory  // makes the node store a record of each action that changes a run

	// Service and Comments describe the workflow's protobuf service. Generated code sets them.
	Service  string
	Comments map[string]string

	name     string
	signals  []AnySignal
	function func(*Workflow, In) (Out, error)
	sources  []sourcecheck.Root
}

// Define binds the workflow to a function. An [Error] from f fails the run, and any other error or a panic blocks it.
// If signals are given, a run rejects all others.
func (w WorkflowRef[In, Out]) Define(f func(*Workflow, In) (Out, error), signals ...AnySignal) *WorkflowType[In, Out] {
	return &WorkflowType[In, Out]{name: w.name, signals: signals, function: f, sources: sourcecheck.RootsOf(f)}
}

func (w *WorkflowType[In, Out]) register(r *registry) error {
	if r.has(w.name) {
		return fmt.Errorf("workflow %q: it is passed to the host twice", w.name)
	}
	workflow := &typev1.WorkflowDefinition{
		InputType: r.include(descriptorOf[In]()), OutputType: r.include(descriptorOf[Out]()), RetentionMs: millis(w.Retention),
		Tool: w.Tool.proto(),
	}
	for _, signal := range w.signals {
		workflow.Signals = append(workflow.Signals, signal.define(r))
	}
	service, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(w.Service))
	if w.Service != "" && err != nil {
		return fmt.Errorf("workflow %q: service %s: %w", w.name, w.Service, err)
	}
	definition := &typev1.ActorTypeDefinition{
		Name: w.name, Service: r.include(service), Comments: maps.Clone(w.Comments), Workflow: workflow, CallHistory: w.CallHistory.proto(),
	}
	r.frame.Types = append(r.frame.Types, definition)
	if declared, _ := service.(protoreflect.ServiceDescriptor); hasCallHistory(definition, declared) {
		r.withStreams = append(r.withStreams, w.name)
	}
	r.workflows = append(r.workflows, w.name)
	findings := sync.OnceValue(func() sourcecheck.Findings { return sourcecheck.Check(w.sources) })
	run := workflowRunner[In, Out]{w.function, findings, sourcecheck.HasSource(w.sources)}
	put(&r.runners, w.name, func(*Payload) runner { return run })
	return nil
}
