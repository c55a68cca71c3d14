package callboard

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"callboard.invalid/callboard/internal/order"
	"callboard.invalid/callboard/pb/gatewayv1"
)

// callsMax limits the unanswered calls of one client.
const callsMax = 100_000

// call is a client's call across all of its attempts. Its queue decides when an attempt is sent.
type call struct {
	retrier
	options *options
	request *gatewayv1.InvokeRequest
	results chan attemptResult // has capacity for the one attempt in flight
	actor   ActorID
	renewed bool // the call was already repeated with a new token

	// Guarded by Client.mu.
	queue         *order.Queue
	entry         *order.Entry
	abandon       func() // cancels the attempt in flight; nil between attempts
	pin           *pin   // of the attempt in flight on a stream
	preferPrimary bool   // a direct stream has failed the call
}

type attemptResult struct {
	response *gatewayv1.InvokeResponse
	failure  *Error
}

func (out *outgoing) request(mode gatewayv1.InvokeMode) *gatewayv1.InvokeRequest {
	request := &gatewayv1.InvokeRequest{
		Actor: out.target, Action: out.name, RequestId: out.requestID, Metadata: out.metadata,
		Mode: mode, DelayMs: out.delayMs, DueAtMs: out.dueAtMs,
	}
	if out.payload != nil {
		request.Argument = &gatewayv1.InvokeRequest_Payload{Payload: out.payload}
	}
	return request
}

// start validates a call and adds it to its actor's queue, unless the client has too many unanswered calls. The caller
// must then call wait.
func (c *Client) start(ctx context.Context, to ActorID, action string, in any, opts []Option, mode gatewayv1.InvokeMode) (*call, error) {
	allowed := callOptions
	if mode == gatewayv1.InvokeMode_INVOKE_MODE_ASYNC {
		allowed = sendOptions
	}
	out, err := c.prepare(ctx, to, action, in, opts, allowed)
	if err != nil {
		return nil, err
	}
	p := &call{
		retrier: c.newRetrier(ctx, out.timeout, out.requestID),
		options: &out.options, request: out.request(mode), results: make(chan attemptResult, 1),
		// The actor of a named type can be addressed with or without its key.
		actor: ActorID{out.system, to.Type, cmp.Or(to.Key, to.Type)},
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.calls >= callsMax {
		return nil, sdkError(codes.ResourceExhausted, "TOO_MANY_CALLS",
			"this client has %d unanswered calls; the call was not sent, so wait for some to complete", callsMax).WithRetry(0)
	}
	c.calls++
	if out.delayMs != 0 || out.dueAtMs != 0 || out.unordered {
		p.queue = c.newQueue(p.actor) // delayed calls and long waits are not ordered
	} else if p.queue = c.queues[p.actor]; p.queue == nil {
		p.queue = c.newQueue(p.actor)
		c.queues[p.actor] = p.queue
	}
	p.entry = p.queue.Add(out.requestID, 0, p.send)
	return p, nil
}

func (c *Client) newQueue(actor ActorID) *order.Queue {
	return order.New(&c.mu, func(queue *order.Queue) bool { return c.router.holds(actor, queue) })
}

// send starts an attempt without blocking. It requires Client.mu.
func (p *call) send(after string) {
	if p.ctx.Err() != nil || p.client.lifetime.Err() != nil || !time.Now().Before(p.deadline) {
		return // wait is about to end the call
	}
	p.request.AfterRequestId = after
	p.request.CreatedAtMs, p.request.AgeMs, p.request.TimeoutMs = p.times()
	if !p.client.dialer.config.Unary {
		p.pin = p.client.router.acquire(p.actor, p.preferPrimary)
		p.abandon = p.pin.stream.send(p.request, p.results)
		return
	}
	ctx, cancel := context.WithDeadline(p.ctx, p.deadline.Add(replyGrace))
	p.abandon = cancel
	go func() {
		defer cancel()
		var result attemptResult
		result.failure = p.client.attempt(ctx, func(ctx context.Context, conn *grpc.ClientConn) (err error) {
			result.response, err = gatewayv1.NewGatewayServiceClient(conn).Invoke(ctx, p.request)
			return err
		})
		p.results <- result
	}()
}

// wait handles the results of the attempts until the call ends.
func (p *call) wait() (*gatewayv1.InvokeResponse, error) {
	defer p.end()
	timer := time.NewTimer(time.Until(p.deadline))
	defer timer.Stop()
	for inGrace := false; ; {
		select {
		case result := <-p.results:
			if result.failure == nil {
				p.options.deliverReplyMetadata(result.response.GetMetadata())
				return result.response, nil
			}
			if err := p.retry(result.failure); err != nil {
				return nil, err
			}
		case <-timer.C:
			if inGrace || !p.inFlight() {
				return nil, p.final(deadlineExceeded(p.last))
			}
			inGrace = true
			timer.Reset(replyGrace)
		case <-p.ctx.Done():
			return nil, p.final(contextError(p.ctx, p.last))
		case <-p.client.lifetime.Done():
			return nil, p.final(contextError(p.client.lifetime, nil))
		}
	}
}

func (p *call) inFlight() bool {
	p.client.mu.Lock()
	defer p.client.mu.Unlock()
	return p.abandon != nil
}

// retry queues the next attempt, or returns the final error.
func (p *call) retry(failure *Error) error {
	p.client.mu.Lock()
	defer p.client.mu.Unlock()
	defer p.client.router.release(p.pin)
	directFailed := p.pin.isDirect() && endsDirectStream(failure)
	p.abandon, p.pin, p.preferPrimary = nil, nil, p.preferPrimary || directFailed
	if failure.is("OUT_OF_ORDER") {
		p.queue.OutOfOrder(p.entry)
		return nil
	}
	if failure.is("UNAUTHENTICATED") && directFailed {
		// This does not count as the renewal, because the primary stream may have the same expired token.
		failure = failure.WithRetry(0)
	} else if failure.is("UNAUTHENTICATED") && p.client.dialer.config.TokenFunc != nil && !p.renewed {
		p.renewed, failure = true, failure.WithRetry(0)
	}
	delay, err := p.next(failure)
	switch {
	case err != nil:
	case failure.FromActor:
		// The call has run in its correct position. Its retry may succeed only after a later call has run.
		p.leaveQueue()
		p.queue = p.client.newQueue(p.actor)
		p.entry = p.queue.Add(p.requestID, delay, p.send)
	default:
		p.queue.Retry(p.entry, delay)
	}
	return err
}

func (p *call) leaveQueue() {
	p.queue.Remove(p.entry)
	if p.queue.Empty() && p.client.queues[p.actor] == p.queue {
		delete(p.client.queues, p.actor)
	}
}

func (p *call) end() {
	p.client.mu.Lock()
	defer p.client.mu.Unlock()
	if p.abandon != nil {
		p.abandon()
	}
	p.leaveQueue()
	p.client.router.release(p.pin)
	p.client.calls--
}
