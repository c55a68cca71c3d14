package callboard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"time"

	"callboard.invalid/callboard/internal/branches"
	"callboard.invalid/callboard/internal/exactjson"
	"callboard.invalid/callboard/internal/goroutines"
	"callboard.invalid/callboard/pb/hostv1"
)

// Workflow is the handle through which a workflow function requests operations. Each operation needs a name that is
// unique within the run. Use [Go] for concurrent operations.
type Workflow struct {
	execution *execution
	prefix    string
	shielded  bool
	branch    *branches.Branch
	ctx       context.Context // nil unless WithContext has set it
}

// ID returns the run's id.
func (wf *Workflow) ID() string { return wf.execution.turn.Self().Key }

// Scope returns a handle that prefixes the names of its operations with name and a slash.
func (wf *Workflow) Scope(name string) *Workflow {
	scoped := *wf
	scoped.prefix += name + "/"
	return &scoped
}

// Shielded returns a handle whose operations also run after a cancellation of the run, the branch or the context.
func (wf *Workflow) Shielded() *Workflow {
	shielded := *wf
	shielded.shielded, shielded.ctx = true, valuesOf(wf.ctx)
	return &shielded
}

// WithContext returns a handle whose operations stop when ctx is cancelled. They then fail with OPERATION_STOPPED,
// which matches [context.Canceled]. A context with a deadline blocks the run, because a replay cannot repeat its timer.
// Steps and their compensations receive the values of ctx.
func (wf *Workflow) WithContext(ctx context.Context) *Workflow {
	if x := wf.execution; ctx != nil {
		x.locked(func() { x.requests.watch.add(ctx, &x.requests) })
	}
	bound := *wf
	bound.ctx = ctx
	return &bound
}

// SetStatus sets the run's custom status, of at most 16 KiB. Callers read it with a [CustomStatus]. nil clears it.
func (wf *Workflow) SetStatus(value any) error {
	payload, err := encodeStored("status", value, exactjson.MarshalWithMessages, smallValueBytesMax)
	if err != nil {
		return err
	}
	return wf.post("SetStatus", &hostv1.WorkflowRequest{Request: &hostv1.WorkflowRequest_CustomStatus{CustomStatus: payload}})
}

// Sleep waits for a duration.
func (wf *Workflow) Sleep(name string, d time.Duration) error {
	_, err := wf.sleep(name, &hostv1.SleepOperation{DurationMs: millis(d)})
	return err
}

// SleepUntil waits until a time.
func (wf *Workflow) SleepUntil(name string, t time.Time) error {
	var due options
	At(t).apply(&due)
	_, err := wf.sleep(name, &hostv1.SleepOperation{UntilMs: due.dueAtMs})
	return err
}

// Now stores and returns the node's time.
func (wf *Workflow) Now(name string) (time.Time, error) {
	return wf.sleep(name, new(hostv1.SleepOperation))
}

func (wf *Workflow) sleep(name string, sleep *hostv1.SleepOperation) (time.Time, error) {
	response, err := wf.request(name, &hostv1.WorkflowRequest{Request: &hostv1.WorkflowRequest_Sleep{Sleep: sleep}}, nil)
	return time.UnixMilli(response.GetEndedAtMs()).UTC(), err
}

// Wait waits for the signal. The operation has the signal's name, so use a scope to wait again.
func (s Signal[T]) Wait(wf *Workflow) (T, error) {
	response, err := s.wait(wf, nil)
	return s.value(wf, response, err)
}

// WaitFor is like Wait, but has a timeout. With 0, it takes only a signal that has already arrived.
func (s Signal[T]) WaitFor(wf *Workflow, timeout time.Duration) (value T, received bool, err error) {
	response, err := s.wait(wf, new(millis(timeout)))
	value, err = s.value(wf, response, err)
	return value, err == nil && response.GetTimedOut() == nil, err
}

// Received is a signal's value together with its sender.
type Received[T any] struct {
	Value  T
	Sender string // the authenticated principal, such as "jwt:ada"; empty if authentication is off
}

// Receive is like [Signal.Wait], but also returns the sender.
func (s Signal[T]) Receive(wf *Workflow) (Received[T], error) {
	response, err := s.wait(wf, nil)
	value, err := s.value(wf, response, err)
	return Received[T]{value, response.GetSender()}, err
}

// ReceiveWithin is like [Signal.WaitFor], but also returns the sender.
func (s Signal[T]) ReceiveWithin(wf *Workflow, timeout time.Duration) (signal Received[T], received bool, err error) {
	response, err := s.wait(wf, new(millis(timeout)))
	value, err := s.value(wf, response, err)
	return Received[T]{value, response.GetSender()}, err == nil && response.GetTimedOut() == nil, err
}

func (s Signal[T]) wait(wf *Workflow, timeoutMs *uint64) (*hostv1.WorkflowResponse, error) {
	signal := &hostv1.SignalOperation{Signal: s.signal, TimeoutMs: timeoutMs}
	return wf.request(s.signal, &hostv1.WorkflowRequest{Request: &hostv1.WorkflowRequest_Signal{Signal: signal}}, nil)
}

func (s Signal[T]) value(wf *Workflow, response *hostv1.WorkflowResponse, err error) (T, error) {
	if err != nil {
		return *new(T), err
	}
	return restore[T](wf.execution, signalValue, s.signal, response.GetValue())
}

// Invocation describes a workflow's call to an actor, or its start of a child.
type Invocation[Out any] struct {
	target   ActorID
	action   string // empty for a child
	argument any
	opts     []Option
	undo     func(*Out) AnyInvocation
}

// AnyInvocation is an [Invocation] with any reply type.
type AnyInvocation interface {
	encode(*execution) (*hostv1.CallOperation, error)
}

// With describes a call that a workflow makes: Add.With(key, 10).Call(wf, "credit").
func (a Action[In, Out]) With(key string, in In, opts ...Option) Invocation[Out] {
	return Invocation[Out]{target: a.target(key), action: a.name, argument: in, opts: opts}
}

// Child describes a child run: Ship.Child("", order).Call(wf, "ship"). The node chooses the id if it is empty.
func (w WorkflowRef[In, Out]) Child(id string, in In, opts ...Option) Invocation[Out] {
	return NewAction[In, Out](w.name, "").With(id, in, opts...)
}

// Undo adds a compensating call. The reply is nil if the operation failed, but may have taken effect. If there is
// nothing to undo, return nil.
func (i Invocation[Out]) Undo(undo func(reply *Out) AnyInvocation) Invocation[Out] {
	i.undo = undo
	return i
}

// Call waits for the actor's reply or the child's result.
func (i Invocation[Out]) Call(wf *Workflow, name string) (Out, error) {
	call, err := i.encode(wf.execution)
	if err != nil {
		return *new(Out), err
	}
	request := &hostv1.WorkflowRequest{Request: &hostv1.WorkflowRequest_Call{Call: call}, HasUndo: i.undo != nil}
	kind := callReply
	if i.action == "" {
		kind, request.Request = childResult, &hostv1.WorkflowRequest_Child{Child: call}
		wf.execution.reportLoss(branches.FieldNotStored, "the input of the child "+i.target.Type, call.Payload, reflect.ValueOf(i.argument))
	}
	response, err := wf.request(name, request, func(undo *hostv1.UndoOperation) error {
		reply, err := undoneResult(undo, decode[Out])
		if err != nil {
			return err
		}
		compensating := i.undo(reply)
		if compensating == nil {
			return runUndoStep(wf, undo, func(*StepContext) error { return nil })
		}
		call, err := compensating.encode(wf.execution)
		if err == nil {
			request := &hostv1.WorkflowRequest{Name: undo.Name, Request: &hostv1.WorkflowRequest_Call{Call: call}}
			_, err = wf.execution.perform(&operation{request: request})
		}
		return err
	})
	if err != nil {
		return *new(Out), err
	}
	return restore[Out](wf.execution, kind, wf.prefix+name, response.GetValue())
}

// Tell calls the actor without waiting for its reply.
func (i Invocation[Out]) Tell(wf *Workflow, name string) error {
	if i.undo != nil || i.action == "" {
		return fmt.Errorf("the operation %q is a child or has a compensation, so it needs Call instead of Tell", name)
	}
	call, err := i.encode(wf.execution)
	if err == nil {
		_, err = wf.request(name, &hostv1.WorkflowRequest{Request: &hostv1.WorkflowRequest_Tell{Tell: call}}, nil)
	}
	return err
}

func (i Invocation[Out]) encode(x *execution) (*hostv1.CallOperation, error) {
	out, err := newOutgoing(i.target, i.action, nil, i.opts, []string{"InSystem", "Metadata"})
	if err != nil {
		return nil, err
	}
	payload, err := x.encode("argument", i.argument)
	return &hostv1.CallOperation{Target: out.target, Action: i.action, Payload: payload, Metadata: out.metadata}, err
}

// Limit is a limit on concurrency, on rate, or on both. The runs that use the same key share it.
type Limit struct {
	Key         string
	Concurrency uint32
	Rate        uint32        // the number of permits in any period
	Period      time.Duration // the default is one second
	Workflow    string        // whose limit to share; the default is the run's own workflow
}

func (l *Limit) proto() *hostv1.FlowLimit {
	if l == nil {
		return nil
	}
	return &hostv1.FlowLimit{Key: l.Key, Concurrency: l.Concurrency, Rate: l.Rate, PeriodMs: millis(l.Period), Workflow: l.Workflow}
}

// Limit waits for a permit, which the run holds until it releases it, ends or restarts.
func (wf *Workflow) Limit(name string, limit Limit) error {
	_, err := wf.request(name, &hostv1.WorkflowRequest{Request: &hostv1.WorkflowRequest_Permit{Permit: limit.proto()}}, nil)
	return err
}

// Release returns the permit of the earlier [Workflow.Limit] with this name in this scope.
func (wf *Workflow) Release(name string) error {
	return wf.post("Release", &hostv1.WorkflowRequest{Name: wf.prefix + name, Request: &hostv1.WorkflowRequest_Release{Release: new(hostv1.WorkflowEmpty)}})
}

// Patched returns false for a run that passed this point before the condition was added.
func (wf *Workflow) Patched(name string) (bool, error) {
	x, own := wf.execution, new(promise[bool])
	var first *promise[bool]
	if err := x.enter(wf.prefix+name, func(*branches.Thread) error {
		first = cmp.Or(x.patches[wf.prefix+name], own)
		put(&x.patches, wf.prefix+name, first)
		return nil
	}); err != nil {
		return false, err
	}
	if first == own { // other branches share the outcome, so a cancellation must not decide it
		uncancellable := Workflow{execution: x, prefix: wf.prefix, shielded: wf.shielded}
		response, err := uncancellable.request(name, &hostv1.WorkflowRequest{Request: &hostv1.WorkflowRequest_Patch{Patch: new(hostv1.WorkflowEmpty)}}, nil)
		own.set(x, response.GetPatched(), err)
	}
	return first.wait(x)
}

// Restart starts the function again with a new input and an empty journal. The function must return its error.
func (wf *Workflow) Restart(input any) error {
	payload, err := wf.execution.encode("input", input)
	if err == nil {
		wf.execution.reportLoss(branches.FieldNotStored, "the input of the restart", payload, reflect.ValueOf(input))
		unscoped := *wf
		unscoped.prefix = ""
		_, err = unscoped.request("", &hostv1.WorkflowRequest{Request: &hostv1.WorkflowRequest_Restart{Restart: payload}}, nil)
	}
	return err
}

// request begins an operation. It ignores undo unless r.HasUndo is set.
func (wf *Workflow) request(name string, r *hostv1.WorkflowRequest, undo compensation) (*hostv1.WorkflowResponse, error) {
	return wf.perform(name, &operation{request: r, undo: undo})
}

func (wf *Workflow) perform(name string, o *operation) (*hostv1.WorkflowResponse, error) {
	x := wf.execution
	o.request.Name, o.request.Shielded, o.ctx = wf.prefix+name, wf.shielded, wf.ctx
	if !wf.shielded {
		o.branch = wf.branch
	}
	if _, hasDeadline := cmp.Or(wf.ctx, context.Background()).Deadline(); hasDeadline {
		message := "the operation at " + goroutines.Caller() + " has a context from context.WithTimeout or WithDeadline, " +
			"whose timer a replay cannot repeat" + branches.Remedy
		x.locked(func() { x.requests.Notice(branches.ForeignWait, message, true) })
		return nil, errors.New(message)
	}
	for _, finding := range x.findings.OnStack() {
		x.warn(finding.Reason, finding.Message)
	}
	response, err := x.perform(o)
	if err = cmp.Or(err, x.errorOf(response)); err != nil {
		if failure, ok := err.(*Error); ok && o.request.Shielded {
			x.locked(func() { x.failures.shielded = append(x.failures.shielded, failure) })
		}
		return nil, err
	}
	return response, nil
}

// post sends a request whose response the function does not wait for.
func (wf *Workflow) post(method string, r *hostv1.WorkflowRequest) error {
	x := wf.execution
	if x.turn.executor.nodeMinor < minorWithUpdates {
		return fmt.Errorf("the node does not support %s; upgrade the node", method)
	}
	return x.enter(method, func(*branches.Thread) error { return x.requests.send(r, nil) })
}

func undoneResult[T any](undo *hostv1.UndoOperation, decode func(string, *Payload) (T, error)) (*T, error) {
	if undo.Value == nil {
		return nil, nil
	}
	result, err := decode("result", undo.Value)
	return &result, err
}
