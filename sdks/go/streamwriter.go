package callboard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"callboard.invalid/callboard/internal/exactjson"
	"callboard.invalid/callboard/pb/hostv1"
)

// WriterContext is the *[Context] of an action, or the *[StepContext] of a step.
type WriterContext interface {
	context.Context
	openWriters() *writerSet
}

func (t *turn) openWriters() *writerSet {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.writers == nil {
		t.writers = &writerSet{ctx: t, turn: t, part: t.frame.RequestId, closed: t.sealed}
	}
	return t.writers
}

func (c *StepContext) openWriters() *writerSet { return c.writers }

// KeepOpen keeps a stream open after the turn that writes to it. A step never ends a stream.
func KeepOpen() Option { return Option{"KeepOpen", func(o *options) { o.keepOpen = true }} }

// Open returns a writer for one part of a stream. If the turn or the step is repeated, its new attempt replaces the part.
// In an action, the stream ends when the turn commits, unless you pass [KeepOpen]. A workflow calls [StreamType.End].
func (s StreamType[V]) Open(ctx WriterContext, key string, opts ...Option) (*StreamWriter[V], error) {
	set := ctx.openWriters()
	if set == nil {
		return nil, errors.New("a stream needs the context of a step that a host runs; use callboardtest to test the step")
	}
	t := set.turn
	if t.executor.nodeMinor < minorWithStreams {
		return nil, sdkError(codes.FailedPrecondition, "PROTOCOL_VERSION", "the node does not support resumable streams; upgrade the node")
	}
	out, err := newOutgoing(ActorID{t.Self().System, s.Name, key}, "end", nil, opts, []string{"InSystem", "KeepOpen"})
	if err != nil {
		return nil, err
	}
	t.propagateTrace(&out.options)
	sender, err := set.open(out)
	if err != nil {
		return nil, err
	}
	if !set.isStep && !out.keepOpen {
		t.editWorkflow(func(w *hostv1.Workflow) { w.Effects = append(w.Effects, out.effect()) })
	}
	return &StreamWriter[V]{sender}, nil
}

// StreamWriter writes one part of a resumable stream. It is safe for concurrent use.
type StreamWriter[V any] struct{ sender *streamSender }

// Write queues a value, or drops it if the stream was stopped. It blocks while more than 1 MiB is queued. It returns the
// error of an earlier batch.
func (w *StreamWriter[V]) Write(value V) (err error) {
	var data []byte
	if message, isMessage := any(value).(proto.Message); isMessage {
		data, err = protojson.Marshal(message)
	} else {
		data, err = exactjson.Marshal("value", value)
	}
	if err != nil {
		return err
	}
	return w.sender.write(data)
}

// Stopped reports whether a caller has stopped the stream. The writer learns of that with its next batch.
func (w *StreamWriter[V]) Stopped() bool { return w.sender.stopped.Load() }

// Context returns a context for the source of the values. It ends when the stream is stopped, a batch fails, the writer
// is closed, or the turn or the step ends.
func (w *StreamWriter[V]) Context() context.Context { return w.sender.ctx }

// Close waits until all values are stored. Calling it is optional: the SDK closes the writer when the action or the step
// returns. An error that neither Write nor Close has returned then fails the action or the step.
func (w *StreamWriter[V]) Close() error {
	_, err := w.sender.close()
	return err
}

// writerSet holds the writers of a turn, or of one attempt of a step.
type writerSet struct {
	ctx    context.Context // ends with the turn or the attempt
	turn   *turn
	part   string
	isStep bool

	mu      sync.Mutex
	senders []*streamSender
	counts  map[ActorID]int
	closed  bool
}

func (s *writerSet) open(out *outgoing) (*streamSender, error) {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return nil, errors.New("a stream cannot be opened after the action or the step has returned")
	}
	part, stream := s.part, actorID(out.target)
	if put(&s.counts, stream, s.counts[stream]+1); s.counts[stream] > 1 {
		part = fmt.Sprintf("%s#%d", part, s.counts[stream])
	}
	sender := newStreamSender(s, out, part)
	s.senders = append(s.senders, sender)
	s.mu.Unlock()
	return sender, sender.start()
}

// close sends the queued values. It returns the first error that the application has not received.
func (s *writerSet) close() (err error) {
	s.mu.Lock()
	s.closed = true
	senders := s.senders
	s.mu.Unlock()
	for _, sender := range senders {
		if wasReported, failure := sender.close(); !wasReported {
			err = cmp.Or(err, failure)
		}
	}
	return err
}

// closeWriters runs after a successful action. A failed turn ends its context instead, which drops the queued values.
func (t *turn) closeWriters() error {
	t.mu.Lock()
	writers := t.writers
	t.mu.Unlock()
	if writers == nil {
		return nil
	}
	return writers.close()
}
