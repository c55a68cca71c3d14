package callboard

import (
	"context"
	"encoding/json/jsontext"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"

	"callboard.invalid/callboard/internal/backoff"
	"callboard.invalid/callboard/pb/hostv1"
)

// The limits of docs/stream-protocol.md.
const (
	streamValueBytesMax  = 128 << 10
	streamBatchBytesMax  = 192 << 10
	streamQueueBytesMax  = 1 << 20
	streamBatchInterval  = 100 * time.Millisecond
	streamWriteRetryMax  = 5
	streamWriteIndexBase = 1 << 31
)

type streamWrite struct {
	Part     string           `json:"part"`
	Writer   string           `json:"writer"`
	Sequence uint64           `json:"sequence"`
	Values   []jsontext.Value `json:"values"`
}

// streamSender sends the values of one writer in batches, one at a time.
type streamSender struct {
	owner   *writerSet
	out     *outgoing
	next    streamWrite
	ctx     context.Context // see StreamWriter.Context
	cancel  context.CancelFunc
	stopped atomic.Bool
	wake    chan struct{} // signals a change of queue or closing

	mu          sync.Mutex
	progress    sync.Cond // signals a change of unsentBytes or ended
	queue       []jsontext.Value
	unsentBytes int // of the queue and the batch in flight, with a comma for each value
	closing     bool
	ended       bool // nothing more is sent
	failure     error
	reported    bool // the application has received the failure
}

func newStreamSender(owner *writerSet, out *outgoing, part string) *streamSender {
	s := &streamSender{owner: owner, out: out, next: streamWrite{Part: part, Writer: newID()}, wake: make(chan struct{}, 1)}
	s.ctx, s.cancel = context.WithCancel(owner.ctx)
	s.progress.L = &s.mu
	return s
}

// start sends an empty batch, which replaces the earlier attempt and reports an early stop.
func (s *streamSender) start() error {
	if err := s.send([]jsontext.Value{}); err != nil {
		s.end(err)
		_, err = s.close()
		return err
	}
	go func() { s.end(s.sendBatches()) }()
	return nil
}

func (s *streamSender) end(failure error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ended, s.failure, s.queue = true, failure, nil
	s.progress.Broadcast()
	s.cancel()
}

func (s *streamSender) notify() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

func (s *streamSender) write(value jsontext.Value) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	unsentMax := streamQueueBytesMax
	tooLarge := len(value) > streamValueBytesMax
	switch {
	case s.closing && s.failure == nil:
		return errors.New("the stream's writer is closed")
	case tooLarge:
		unsentMax = 0 // the error may end the turn, and the stream must keep the earlier values
	case !s.ended:
		s.queue = append(s.queue, value)
		s.unsentBytes += len(value) + 1
		s.notify()
	}
	for !s.ended && s.unsentBytes > unsentMax {
		s.progress.Wait()
	}
	if s.ended {
		s.reported = true
		return s.failure
	}
	if tooLarge {
		return sdkError(codes.InvalidArgument, "PAYLOAD_TOO_LARGE",
			"a stream's value has %d bytes, and the limit is %d; split the value", len(value), streamValueBytesMax)
	}
	return nil
}

func (s *streamSender) close() (wasReported bool, _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closing = true
	s.notify()
	for !s.ended {
		s.progress.Wait()
	}
	wasReported, s.reported = s.reported, true
	return wasReported, s.failure
}

func (s *streamSender) sendBatches() error {
	var pause <-chan time.Time // nil once the next batch may be sent
	for !s.stopped.Load() {
		batch, size, closing := s.takeBatch(pause == nil)
		if len(batch) > 0 {
			pause = time.After(streamBatchInterval)
			if err := s.send(batch); err != nil {
				return err
			}
			s.mu.Lock()
			s.unsentBytes -= size
			s.progress.Broadcast()
			s.mu.Unlock()
			continue
		}
		if closing {
			return nil
		}
		select {
		case <-s.wake:
		case <-pause:
			pause = nil
		case <-s.ctx.Done():
			return s.ctx.Err()
		}
	}
	return nil
}

// takeBatch returns no values before the batch is due, unless the batch is full or the writer closes.
func (s *streamSender) takeBatch(isDue bool) (batch []jsontext.Value, size int, closing bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	const valueBytesMax = streamBatchBytesMax - len("[]")
	if isDue || s.closing || s.unsentBytes > valueBytesMax {
		count := 0
		for ; count < len(s.queue) && size+len(s.queue[count]) < valueBytesMax; count++ {
			size += len(s.queue[count]) + 1
		}
		batch, s.queue = s.queue[:count:count], s.queue[count:]
	}
	return batch, size, s.closing
}

// send repeats a write with the same sequence number, which the node applies once.
func (s *streamSender) send(values []jsontext.Value) error {
	s.next.Values = values
	payload, err := encode("values", s.next)
	if err != nil {
		return err
	}
	s.next.Sequence++
	var delays backoff.Backoff
	for retries := 0; ; retries++ {
		reply, err := decodeReply[map[string]jsontext.Value](s.call(payload))
		if err == nil {
			s.stopped.Store(reply["stopped"].Kind() == 't')
			return nil
		}
		failure, _ := errors.AsType[*Error](err)
		// STREAM_INTERRUPTED means that a later attempt has taken over the part.
		if failure == nil || failure.Retry == RetryNever || failure.Reason == "STREAM_INTERRUPTED" || retries == streamWriteRetryMax && !s.outlivesTurn() {
			return err
		}
		if !backoff.Sleep(s.ctx, max(delays.Next(backoff.RejectedMax), failure.RetryAfter)) {
			return s.ctx.Err()
		}
	}
}

func (s *streamSender) outlivesTurn() bool { return s.owner.isStep && s.owner.turn.hasUpdates() }

// call sends one write. A step repeats a failed write as an update, because the failure may precede the end of its turn.
func (s *streamSender) call(payload *Payload) (*Payload, error) {
	t := s.owner.turn
	if t.Err() == nil || !s.outlivesTurn() {
		if reply, err := s.callInTurn(payload); err == nil || !s.outlivesTurn() {
			return reply, err
		}
	}
	if err := s.ctx.Err(); err != nil {
		return nil, err
	}
	write := &hostv1.CallOperation{Target: s.out.target, Action: "write", Payload: payload, Metadata: s.out.metadata}
	result := t.executor.attempts.Exchange(s.ctx, &hostv1.StepUpdate{Run: t.run.frame.Actor, Write: write})
	if result == nil {
		return nil, connectionLost("no node has answered the write")
	} else if result.Error != nil {
		return nil, errorFromProto(result.Error)
	}
	return result.Reply, nil
}

// callInTurn makes a nested call. Writes have their own call indexes, because their number differs between attempts.
func (s *streamSender) callInTurn(payload *Payload) (*Payload, error) {
	if err := s.ctx.Err(); err != nil {
		return nil, err
	}
	t := s.owner.turn
	if !s.owner.isStep {
		t.Heartbeat()
	}
	t.mu.Lock()
	pending, err := t.sendCall(&hostv1.TurnCall{
		TurnId: t.frame.TurnId, CallIndex: streamWriteIndexBase + t.writeCount,
		Target: s.out.target, Action: "write", Payload: payload, Metadata: s.out.metadata,
	}, &t.writeCount)
	t.mu.Unlock()
	if err != nil {
		return nil, err
	}
	select {
	case result := <-pending:
		return replyOf(result)
	case <-t.Done():
		return nil, t.Err()
	case <-s.ctx.Done():
		return nil, s.ctx.Err()
	}
}
