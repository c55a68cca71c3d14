package callboard

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"
	"unicode/utf8"

	"callboard.invalid/callboard/pb/typev1"
)

// Option modifies a call or message. An operation fails if it receives an option that does not apply to it.
type Option struct {
	name  string
	apply func(*options)
}

type options struct {
	system, requestID string
	timeout           time.Duration
	delayMs           uint64
	dueAtMs           int64
	metadata          map[string]string
	onReplyMetadata   func(map[string]string)
	queryArgument     map[string]any
	traced            bool // the metadata has the trace context of a span
	keepOpen          bool // the turn does not end the stream
	unordered         bool // the call waits long, and must not hold back later calls to its actor
}

// The options of each operation.
var (
	requestOptions   = []string{"InSystem", "Metadata", "Timeout", "IdempotencyKey"}
	callOptions      = append([]string{"OnReplyMetadata"}, requestOptions...)
	sendOptions      = append([]string{"After", "At"}, requestOptions...)
	timerOptions     = []string{"After", "At", "Metadata"}
	tellOptions      = append([]string{"InSystem"}, timerOptions...)
	pipeOptions      = []string{"InSystem"}
	broadcastOptions = []string{"Metadata"}
	readOptions      = []string{"InSystem", "Metadata", "Timeout"}
	queryOptions     = append([]string{"Cursor", "PageSize", "ListSize"}, readOptions...)
	adHocOptions     = append([]string{"AllowScan", "ScanBudget"}, queryOptions...)
)

func (o Option) check(allowed []string) error {
	if !slices.Contains(allowed, o.name) {
		return fmt.Errorf("the option %s does not apply to this operation, which accepts %v", o.name, allowed)
	}
	return nil
}

// Timeout limits a call, including its retries. Unlike with a context's deadline, a client then waits briefly for the
// node's own error, which says why the call took too long.
func Timeout(d time.Duration) Option {
	return Option{"Timeout", func(o *options) { o.timeout = max(d, time.Nanosecond) }}
}

// IdempotencyKey sets the request id. Calls to one actor with the same key are applied once.
func IdempotencyKey(key string) Option {
	return Option{"IdempotencyKey", func(o *options) { o.requestID = key }}
}

// Metadata adds an entry to the metadata that the receiver gets.
func Metadata(name, value string) Option {
	return Option{"Metadata", func(o *options) { put(&o.metadata, name, value) }}
}

// After delays a one-way call or timer.
func After(d time.Duration) Option {
	return Option{"After", func(o *options) { o.delayMs, o.dueAtMs = millis(d), 0 }}
}

// At sets the due time of a one-way call or timer. A time in the past means immediately.
func At(t time.Time) Option {
	roundedUp := t.Add(time.Millisecond - time.Nanosecond).UnixMilli()
	if t.Unix() >= math.MaxInt64/1000 { // the milliseconds have overflowed, and could be in the past
		roundedUp = math.MaxInt64
	} else if t.Unix() < 0 {
		roundedUp = 0
	}
	return Option{"At", func(o *options) { o.delayMs, o.dueAtMs = 0, roundedUp }}
}

// InSystem addresses another system than that of the client or the calling actor.
func InSystem(name string) Option { return Option{"InSystem", func(o *options) { o.system = name }} }

// OnReplyMetadata passes the metadata of a successful reply to f. A streaming call may call f twice.
func OnReplyMetadata(f func(map[string]string)) Option {
	return Option{"OnReplyMetadata", func(o *options) { o.onReplyMetadata = f }}
}

// outgoing is an encoded call or message.
type outgoing struct {
	options
	target  *typev1.ActorId
	name    string // of the action or channel
	payload *Payload
}

func newOutgoing(to ActorID, name string, value any, opts []Option, allowed []string) (_ *outgoing, err error) {
	out := &outgoing{name: name}
	for _, option := range opts {
		if err := option.check(allowed); err != nil {
			return nil, err
		}
		option.apply(&out.options)
	}
	out.system = cmp.Or(out.system, to.System)
	out.target = &typev1.ActorId{System: out.system, Type: to.Type, Key: to.Key}
	if !utf8.ValidString(to.Key) {
		return nil, fmt.Errorf("the actor key %q is not valid UTF-8", to.Key)
	}
	for name, value := range out.metadata {
		if !utf8.ValidString(name) || !utf8.ValidString(value) {
			return nil, fmt.Errorf("the metadata entry %q is not valid UTF-8", name)
		}
	}
	out.payload, err = encode("argument", value)
	return out, err
}

func (o *options) deliverReplyMetadata(entries map[string]string) {
	if o.onReplyMetadata != nil && len(entries) > 0 {
		o.onReplyMetadata(maps.Clone(entries))
	}
}

// put sets an entry of a map that may be nil.
func put[K comparable, V any](entries *map[K]V, key K, value V) {
	if *entries == nil {
		*entries = map[K]V{}
	}
	(*entries)[key] = value
}
