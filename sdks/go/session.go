package callboard

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"callboard.invalid/callboard/internal/batch"
	"callboard.invalid/callboard/pb/hostv1"
)

const (
	protocolMajor = 1
	// minorWithTimers is the minor version that added named timers and internal actions. Older nodes ignore both.
	minorWithTimers = 1
	// minorWithQueries added indexes, queries, projections and logs. Older nodes ignore them.
	minorWithQueries   = 2
	minorWithWorkflows = 3
	// minorWithStreams added resumable streams and call history. Tools do not need it, because older nodes ignore them.
	minorWithStreams = 4
	// minorWithUpdates added steps that outlive their turn.
	minorWithUpdates = 5
	handshakeTimeout = 10 * time.Second
)

var (
	// errRejected marks the errors that reconnecting alone does not fix.
	errRejected     = errors.New("the node rejected the host")
	errDuplicate    = errors.New("the node is already connected at another address")
	errNodeStopping = errors.New("the node is shutting down")
	errHostStopping = errors.New("the host is shutting down")
)

// session is one stream between a host and a node.
type session struct {
	host     *Host
	link     *link
	wanted   context.Context // ends when the session is no longer needed
	writer   *batch.Writer
	executor *executor // nil before Welcome
	welcomed atomic.Bool
	draining atomic.Bool
	lost     chan error // receives the first reason to open another session
	credits  uint32     // guarded by Host.mu
	strict   bool       // Welcome.StrictLimit; set before welcomed
}

// send queues a control frame. This fails only on a closed session, which needs none.
func (s *session) send(frame *hostv1.HostFrame) {
	_ = s.writer.Add(&hostv1.ConnectRequest{Frames: []*hostv1.HostFrame{frame}})
}

// setCredits requires Host.mu. With a strict limit, the session gets the whole limit instead of its share.
func (s *session) setCredits(turns uint32) {
	if s.strict {
		turns = uint32(s.host.config.TurnsMax)
	}
	if s.credits != turns && !s.host.onlyReports {
		s.credits = turns
		s.send(&hostv1.HostFrame{Frame: &hostv1.HostFrame_Credit{Credit: &hostv1.Credit{Turns: turns}}})
	}
}

func (s *session) report(reason error) {
	select {
	case s.lost <- reason:
	default:
	}
}

// run serves turns until the stream ends. It drains when wanted ends.
func (s *session) run(wanted context.Context) {
	s.wanted = wanted
	ctx, abort := context.WithCancelCause(context.WithoutCancel(wanted))
	defer abort(nil)
	defer context.AfterFunc(s.host.running, s.refuseTurns)()
	defer context.AfterFunc(wanted, func() { s.drain(ctx, abort) })()
	defer time.AfterFunc(handshakeTimeout, func() {
		if !s.welcomed.Load() {
			abort(fmt.Errorf("no handshake within %v", handshakeTimeout))
		}
	}).Stop()
	err := s.receive(ctx)
	s.writer.Close()
	if s.executor != nil {
		s.executor.abort()
		s.host.limit.remove(s.executor)
	}
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	} else if e, ok := err.(*Error); ok && slices.ContainsFunc([]string{"PROTOCOL_VERSION", "UNAUTHENTICATED", "PERMISSION_DENIED"}, e.is) {
		err = fmt.Errorf("%w: %w", errRejected, err)
	}
	s.report(err)
}

// refuseTurns asks the node to stop sending turns. The session still carries the updates of steps.
func (s *session) refuseTurns() {
	if s.welcomed.Load() && !s.draining.Swap(true) {
		s.send(&hostv1.HostFrame{Frame: &hostv1.HostFrame_Drain{Drain: new(hostv1.Drain)}})
	}
}

// drain waits for the end of the session, which follows Drained and the last result.
func (s *session) drain(ctx context.Context, abort context.CancelCauseFunc) {
	defer abort(errHostStopping)
	if !s.welcomed.Load() {
		return
	}
	s.refuseTurns()
	period, cancel := context.WithTimeout(s.host.drainPeriod, s.host.config.DrainTimeout)
	defer cancel()
	select {
	case <-ctx.Done():
	case <-period.Done():
		s.host.config.Logger.Warn("the drain timed out; unfinished turns will run on another host", "node", s.link.address)
	}
}

func (s *session) receive(ctx context.Context) error {
	conn, err := s.host.dialer.dial(s.link.address)
	if err != nil {
		return err
	}
	defer conn.Close()
	// The token must not get into ctx, which actions inherit and pass to other services.
	authorized, err := s.host.dialer.authorize(ctx)
	if err != nil {
		return err
	}
	stream, err := hostv1.NewHostServiceClient(conn).Connect(authorized)
	if err != nil {
		return errorFromRPC(err)
	}
	s.sendHello()
	go s.writer.Pump(stream)
	for {
		message, err := stream.Recv()
		if err != nil {
			return errorFromRPC(err)
		}
		for _, frame := range message.Frames {
			if s.executor != nil {
				err = s.handle(ctx, frame)
			} else if welcome := frame.GetWelcome(); welcome != nil {
				err = s.register(ctx, welcome)
			}
			if err != nil {
				return err
			}
		}
	}
}

func (s *session) sendHello() {
	labels := maps.Clone(s.host.config.Labels)
	if version := s.host.config.HostVersion; version != "" {
		put(&labels, "version", version)
	}
	if len(s.host.registry.workflows) > 0 && labels[buildLabel] == "" && buildHash() != "" {
		put(&labels, buildLabel, buildHash())
	}
	s.send(&hostv1.HostFrame{Frame: &hostv1.HostFrame_Hello{Hello: &hostv1.Hello{
		ProtocolMajor: protocolMajor, ProtocolMinor: minorWithUpdates, SdkName: "callboard-go", SdkVersion: Version, Runtime: runtime.Version(),
		InstanceId: s.host.instanceID, Labels: labels, Credits: s.host.initialCredits(s), ConditionalTurns: true,
	}}})
}

func (s *session) register(ctx context.Context, welcome *hostv1.Welcome) error {
	switch {
	case welcome.ProtocolMajor != protocolMajor:
		return fmt.Errorf("%w: it speaks protocol %d, and this SDK speaks %d", errRejected, welcome.ProtocolMajor, protocolMajor)
	case welcome.ProtocolMinor < minorWithTimers && s.host.registry.hasInternal:
		return fmt.Errorf("%w: it does not support internal actions; upgrade the node", errRejected)
	case welcome.ProtocolMinor < minorWithQueries && len(s.host.registry.withQueries) > 0:
		return fmt.Errorf("%w: it does not support the indexes, queries, sources or log settings of %v; upgrade the node",
			errRejected, s.host.registry.withQueries)
	case welcome.ProtocolMinor < minorWithWorkflows && len(s.host.registry.workflows) > 0:
		return fmt.Errorf("%w: it does not support the workflows %v; upgrade the node", errRejected, s.host.registry.workflows)
	case welcome.ProtocolMinor < minorWithStreams && len(s.host.registry.withStreams) > 0:
		return fmt.Errorf("%w: it does not support the resumable streams or call history of %v; upgrade the node",
			errRejected, s.host.registry.withStreams)
	case !s.host.opened(s, welcome):
		return errDuplicate
	}
	s.executor = &executor{
		values: context.WithoutCancel(ctx), registry: s.host.registry, logger: s.host.config.Logger,
		writer: s.writer, limits: welcome.Limits, nodeMinor: welcome.ProtocolMinor, attempts: s.host.attempts,
	}
	go s.executor.enforceTimeouts(ctx)
	if s.host.onlyReports { // a turn could otherwise arrive between Register and Drain
		s.send(&hostv1.HostFrame{Frame: &hostv1.HostFrame_Credit{Credit: &hostv1.Credit{Turns: 0}}})
	}
	if err := s.executor.send(&hostv1.HostFrame{Frame: &hostv1.HostFrame_Register{Register: s.host.registry.frame}}); err != nil {
		return fmt.Errorf("%w: its types cannot be sent: %w", errRejected, err)
	}
	s.strict = welcome.StrictLimit
	s.welcomed.Store(true)
	if s.host.running.Err() != nil {
		s.refuseTurns()
	}
	s.host.update(func() {}) // redistributes the credits, which must follow Register
	return nil
}

// handle ignores the frames of later minor versions.
func (s *session) handle(ctx context.Context, frame *hostv1.NodeFrame) error {
	switch f := frame.Frame.(type) {
	case *hostv1.NodeFrame_Run:
		if f.Run.State != nil && f.Run.GetStateFull() == nil {
			return errors.New("the node referred to a cached state, but this host has no state cache")
		}
		if s.strict {
			s.host.limit.offer(s.executor, f.Run, s.host.config.TurnsMax)
		} else {
			s.executor.enqueue(f.Run)
		}
	case *hostv1.NodeFrame_CallResult:
		s.executor.with(f.CallResult.TurnId, func(t *turn) { t.completeCall(f.CallResult) })
	case *hostv1.NodeFrame_Window:
		s.executor.with(f.Window.TurnId, func(t *turn) { t.grant(f.Window.Bytes) })
	case *hostv1.NodeFrame_Cancel:
		s.executor.with(f.Cancel.TurnId, (*turn).interrupt)
	case *hostv1.NodeFrame_WorkflowResponse:
		s.executor.withExecution(f.WorkflowResponse.TurnId, func(x *execution) { x.deliver(f.WorkflowResponse) })
	case *hostv1.NodeFrame_IdleCheck:
		s.executor.withExecution(f.IdleCheck.TurnId, func(x *execution) { x.checkIdle(f.IdleCheck) })
	case *hostv1.NodeFrame_StepUpdateResult:
		s.host.attempts.Deliver(f.StepUpdateResult)
	case *hostv1.NodeFrame_Ping:
		s.send(&hostv1.HostFrame{Frame: &hostv1.HostFrame_Pong{Pong: &hostv1.Pong{Nonce: f.Ping.Nonce}}})
	case *hostv1.NodeFrame_Registered:
		failure := errorFromProto(f.Registered.Error)
		if failure == nil {
			s.host.registered(s)
			if s.executor.nodeMinor >= minorWithUpdates {
				s.host.attempts.AddSession(ctx, s.executor.send)
			}
		} else if failure.Retry == RetryNever {
			return fmt.Errorf("%w: %w", errRejected, failure)
		} else {
			return failure
		}
	case *hostv1.NodeFrame_Topology:
		s.host.update(func() { s.host.view.Update(f.Topology.ViewVersion, f.Topology.Nodes) })
	case *hostv1.NodeFrame_Draining:
		s.report(errNodeStopping) // the node closes this session after its last turn
	case *hostv1.NodeFrame_Drained:
		if s.draining.Load() {
			context.AfterFunc(s.wanted, s.executor.closeWhenIdle)
		}
	}
	return nil
}
