package callboard

import (
	"context"
	"encoding/json/jsontext"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"callboard.invalid/callboard/pb/typev1"
)

// StreamType declares a type of resumable streams, whose values are stored as JSON. Each key names one stream. Pass the
// type to the host, like an actor type. Writers and readers share it.
type StreamType[V any] struct {
	Name      string
	Retention time.Duration // how long a stream is kept after its end; the default is a day
	Shards    uint32        // the number of partitions; fixed by the first registration
}

func (s StreamType[V]) register(r *registry) error {
	switch {
	case r.has(s.Name):
		return fmt.Errorf("stream type %q: it is passed to the host twice", s.Name)
	case s.Retention < 0:
		return fmt.Errorf("stream type %q: the retention is negative", s.Name)
	}
	r.frame.Types = append(r.frame.Types, &typev1.ActorTypeDefinition{
		Name: s.Name, Shards: s.Shards, Stream: &typev1.StreamDefinition{RetentionMs: millis(s.Retention)},
	})
	r.withStreams = append(r.withStreams, s.Name)
	return nil
}

// End ends a stream after the workflow's last step that writes to it. A failure that is not nil marks the stream as
// failed, and readers receive its text.
func (s StreamType[V]) End(wf *Workflow, name, key string, failure error) error {
	argument := map[string]string{}
	if failure != nil {
		argument["error"] = clip(failure.Error(), errorBytesMax)
	}
	return NewAction[map[string]string, None](s.Name, "end").With(key, argument).Tell(wf, name)
}

// Stop ends a stream at once, and keeps its values. The writer learns of it with its next batch.
func (s StreamType[V]) Stop(ctx context.Context, c *Client, key string, opts ...Option) error {
	_, err := NewAction[None, None](s.Name, "stop").Call(ctx, c, key, None{}, opts...)
	return err
}

// StreamStatus is the status of a resumable stream.
type StreamStatus string

// The values of StreamStatus.
const (
	StreamAbsent  StreamStatus = "absent"  // nothing was written yet
	StreamOpen    StreamStatus = "open"    // more values may follow
	StreamEnded   StreamStatus = "ended"   // the stream is complete
	StreamFailed  StreamStatus = "failed"  // the writer ended the stream with an error
	StreamStopped StreamStatus = "stopped" // a caller stopped the stream
	StreamExpired StreamStatus = "expired" // the stream has expired or was deleted; drop its values
)

// StreamEvent adds values to one part of a stream, or resets the part.
type StreamEvent[V any] struct {
	Position uint64 `json:"position"`
	Part     string `json:"part"`
	Values   []V    `json:"values"`
	Reset    bool   `json:"reset"` // a new attempt replaces the part, so drop its earlier values
}

// StreamPage holds consecutive events of a stream.
type StreamPage[V any] struct {
	Events   []StreamEvent[V] `json:"events"`
	Position uint64           `json:"position"` // resume after this position
	More     bool             `json:"more"`     // the stream already has later events
	Status   StreamStatus     `json:"status"`
	Error    string           `json:"error"` // of a failed stream
}

// Follow returns an iterator over the pages after a position, which is 0 for the whole stream. It resumes after a
// broken connection, and ends with the stream. An error, such as the end of ctx, is the last item. Leaving the loop does
// not stop the stream.
func (s StreamType[V]) Follow(ctx context.Context, c *Client, key string, after uint64, opts ...Option) iter.Seq2[StreamPage[V], error] {
	return func(yield func(StreamPage[V], error) bool) {
		request := &readRequest{ActorID{Type: s.Name, Key: key}, "read", map[string]uint64{"after": after}, opts}
		if err := request.watch(ctx, c, func(payload *Payload) bool {
			page, err := decodeStreamPage[V](payload)
			request.argument = map[string]uint64{"after": page.Position}
			return yield(page, err) && err == nil && (page.More || page.Status == StreamAbsent || page.Status == StreamOpen)
		}); err != nil {
			yield(StreamPage[V]{}, err)
		}
	}
}

// decodeStreamPage decodes each value separately, so that V may be a protobuf message.
func decodeStreamPage[V any](payload *Payload) (StreamPage[V], error) {
	raw, err := decodeReply[StreamPage[jsontext.Value]](payload, nil)
	page := StreamPage[V]{Position: raw.Position, More: raw.More, Status: raw.Status, Error: raw.Error}
	for _, event := range raw.Events {
		var values []V
		for _, text := range event.Values {
			value, err := decode[V]("value", &Payload{ContentType: mediaJSON, Data: text})
			if err != nil {
				return StreamPage[V]{}, resultUnreadable(fmt.Errorf("position %d: %w", event.Position, err))
			}
			values = append(values, value)
		}
		page.Events = append(page.Events, StreamEvent[V]{event.Position, event.Part, values, event.Reset})
	}
	return page, err
}

// Watch is like [StreamType.Follow] from the start, but yields the stream's whole content after each change. It updates
// and yields the same value each time.
func (s StreamType[V]) Watch(ctx context.Context, c *Client, key string, opts ...Option) iter.Seq2[*StreamContent[V], error] {
	return func(yield func(*StreamContent[V], error) bool) {
		content := new(StreamContent[V])
		for page, err := range s.Follow(ctx, c, key, 0, opts...) {
			if err == nil {
				content.Apply(page)
			}
			if !page.More && !yield(content, err) {
				return
			}
		}
	}
}

// StreamContent holds the current values of a stream. The zero value is empty.
type StreamContent[V any] struct {
	Position uint64
	Status   StreamStatus
	Error    string // of a failed stream

	order []string // the parts, in the order of their first values
	parts map[string][]V
}

// Apply adds the next page.
func (c *StreamContent[V]) Apply(page StreamPage[V]) {
	c.Position, c.Status, c.Error = page.Position, page.Status, page.Error
	for _, event := range page.Events {
		if event.Reset {
			delete(c.parts, event.Part)
			c.order = slices.DeleteFunc(c.order, func(part string) bool { return part == event.Part })
		}
		if len(event.Values) > 0 {
			if c.parts[event.Part] == nil {
				c.order = append(c.order, event.Part)
			}
			put(&c.parts, event.Part, append(c.parts[event.Part], event.Values...))
		}
	}
	if page.Status == StreamExpired {
		c.order, c.parts = nil, nil
	}
}

// Values returns the values part by part, in the order of the parts' first values.
func (c *StreamContent[V]) Values() []V {
	values := []V{}
	for _, part := range c.order {
		values = append(values, c.parts[part]...)
	}
	return values
}

// Text joins the values that are strings.
func (c *StreamContent[V]) Text() string {
	var text strings.Builder
	for _, value := range c.Values() {
		if token, isString := any(value).(string); isString {
			text.WriteString(token)
		}
	}
	return text.String()
}
