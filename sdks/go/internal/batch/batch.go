// Package batch combines the messages of a gRPC stream whose message type has only repeated fields and flags.
package batch

import (
	"errors"
	"runtime"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"
)

const (
	// bytesMax is the size limit of a batch. A larger message is sent alone.
	bytesMax = 256 << 10
	// gapMin is the minimum time between batches. It is below a round trip, so it does not delay a lone caller.
	gapMin = 100 * time.Microsecond
)

// ErrClosed means that the writer accepts no more messages.
var ErrClosed = errors.New("the stream is closed")

// Writer queues encoded messages. Its users bound the queue by limiting their turns or calls in flight.
type Writer struct {
	wake    chan struct{}
	mu      sync.Mutex
	batches [][]byte
	closed  bool
}

// NewWriter returns an empty writer.
func NewWriter() *Writer { return &Writer{wake: make(chan struct{}, 1)} }

// Add queues a message without blocking. It encodes the message immediately, so that one invalid message fails its
// own sender instead of the stream. Concatenated protobuf messages are parsed as one.
func (w *Writer) Add(message proto.Message) error {
	data, err := proto.Marshal(message)
	if err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	switch last := len(w.batches) - 1; {
	case w.closed:
		return ErrClosed
	case last >= 0 && len(w.batches[last])+len(data) <= bytesMax:
		w.batches[last] = append(w.batches[last], data...)
	default:
		w.batches = append(w.batches, data)
		w.signal()
	}
	return nil
}

// Close makes Pump send the queued messages and half-close the stream.
func (w *Writer) Close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closed = true
	w.signal()
}

func (w *Writer) signal() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// Pump sends batches until Close or an error. gRPC reports the error to the stream's receiver.
func (w *Writer) Pump(stream grpc.ClientStream) {
	var sent time.Time
	for range w.wake {
		// Let runnable goroutines add to the batch. A timer is too coarse for so short a wait.
		for runtime.Gosched(); time.Since(sent) < gapMin; {
			runtime.Gosched()
		}
		w.mu.Lock()
		batches, closed := w.batches, w.closed
		w.batches = nil
		w.mu.Unlock()
		for _, data := range batches {
			// Unknown fields are written verbatim.
			carrier := new(emptypb.Empty)
			carrier.ProtoReflect().SetUnknown(data)
			if stream.SendMsg(carrier) != nil {
				return
			}
		}
		if closed {
			_ = stream.CloseSend()
			return
		}
		sent = time.Now()
	}
}
