package callboard

import (
	"cmp"
	"context"
	"encoding/json/jsontext"
	"fmt"
	"iter"
	"time"

	"callboard.invalid/callboard/pb/hostv1"
)

// LogRange selects a page of a log. The zero value selects the oldest 100 entries.
type LogRange struct {
	After       uint64 `json:"after,omitzero"`  // an exclusive position; 0 means unbounded
	Before      uint64 `json:"before,omitzero"` // an exclusive position; 0 means unbounded
	Limit       int    `json:"limit,omitzero"`  // at most 1,000
	NewestFirst bool   `json:"newestFirst,omitzero"`
	Deletions   bool   `json:"deletions,omitzero"` // sets the page's FirstPosition and Exists
}

// LogEntry is an entry of an actor's log. For a log with several protobuf types, use *[Payload] as E.
type LogEntry[E any] struct {
	Position uint64    `json:"position"` // starts at 1; a gap means that entries were removed
	Time     time.Time `json:"time"`
	Value    E         `json:"value"`
}

// LogPage is one page of a log. Only LogRange.Deletions and [FollowLogPages] set FirstPosition and Exists.
type LogPage[E any] struct {
	Entries []LogEntry[E] `json:"entries"`
	More    bool          `json:"more"` // the range has more entries

	FirstPosition uint64 `json:"firstPosition,omitzero"` // all earlier entries have been deleted or have expired
	Exists        bool   `json:"exists,omitzero"`        // false if the actor was deleted or has not been created
}

// AppendLog appends a JSON value or a protobuf message to a durable actor's log when the turn commits. An invalid entry
// fails the turn.
func (t *turn) AppendLog(entry any) {
	if payload, err := encode("entry", entry); t.failWith(err) == nil {
		payload = cmp.Or(payload, &Payload{ContentType: mediaJSON, Data: []byte("null")})
		t.editWorkflow(func(w *hostv1.Workflow) { w.Log = append(w.Log, payload) })
	}
}

// ReadLog reads one page of an actor's log. It needs no host.
func ReadLog[E any](ctx context.Context, c *Client, actor ActorID, r LogRange, opts ...Option) (LogPage[E], error) {
	return decodeLog[E](logRequest(actor, r, opts).call(ctx, c))
}

// AskLog is like [ReadLog], for actions. The log of ctx.Self() has the entries of all earlier turns, but not of this one.
func AskLog[E any](t Turn, actor ActorID, r LogRange, opts ...Option) (LogPage[E], error) {
	return decodeLog[E](logRequest(actor, r, opts).ask(t))
}

// FollowLog returns an iterator over the entries after a position, including future entries. After a broken connection,
// it resumes without gaps or duplicates. An error, such as the end of ctx, is the last item.
func FollowLog[E any](ctx context.Context, c *Client, actor ActorID, after uint64, opts ...Option) iter.Seq2[LogEntry[E], error] {
	return func(yield func(LogEntry[E], error) bool) {
		request := logRequest(actor, LogRange{After: after}, opts)
		if err := request.watch(ctx, c, func(payload *Payload) bool {
			page, err := decodeLog[E](payload, nil)
			for _, entry := range page.Entries {
				if request.argument = (LogRange{After: entry.Position}); !yield(entry, nil) {
					return false
				}
			}
			if err != nil {
				yield(LogEntry[E]{}, err)
			}
			return err == nil
		}); err != nil {
			yield(LogEntry[E]{}, err)
		}
	}
}

// FollowLogPages is like [FollowLog], but yields pages with FirstPosition and Exists. A change of either yields a page,
// which may be empty.
func FollowLogPages[E any](ctx context.Context, c *Client, actor ActorID, after uint64, opts ...Option) iter.Seq2[LogPage[E], error] {
	return func(yield func(LogPage[E], error) bool) {
		request := logRequest(actor, LogRange{After: after, Deletions: true}, opts)
		if err := request.watch(ctx, c, func(payload *Payload) bool {
			page, err := decodeLog[E](payload, nil)
			if count := len(page.Entries); count > 0 {
				request.argument = LogRange{After: page.Entries[count-1].Position, Deletions: true}
			}
			return yield(page, err) && err == nil
		}); err != nil {
			yield(LogPage[E]{}, err)
		}
	}
}

func logRequest(actor ActorID, r LogRange, opts []Option) *readRequest {
	return &readRequest{actor, "$log", r, append([]Option{InSystem(actor.System)}, opts...)}
}

type logMessage struct {
	Entries []struct {
		LogEntry[jsontext.Value]
		ContentType, TypeURL string
		Data                 []byte
	}
	More, Exists  bool
	FirstPosition uint64
}

// decodeLog also returns the entries that precede an unreadable one.
func decodeLog[E any](payload *Payload, err error) (LogPage[E], error) {
	message, err := decodeReply[logMessage](payload, err)
	page := LogPage[E]{More: message.More, FirstPosition: message.FirstPosition, Exists: message.Exists}
	_, isPayload := any(*new(E)).(*Payload)
	wantsBytes := isPayload || descriptorOf[E]() != nil
	for _, entry := range message.Entries {
		encoded := &Payload{ContentType: mediaJSON, Data: entry.Value}
		// The value is null if the node has no JSON form of the entry. That must not be read as a zero value.
		if entry.ContentType != "" && (wantsBytes || entry.Value.Kind() == 'n') {
			encoded = &Payload{ContentType: entry.ContentType, TypeUrl: entry.TypeURL, Data: entry.Data}
		}
		value, err := decode[E]("entry", encoded)
		if err != nil {
			return page, resultUnreadable(fmt.Errorf("position %d: %w", entry.Position, err))
		}
		page.Entries = append(page.Entries, LogEntry[E]{entry.Position, entry.Time, value})
	}
	return page, err
}
