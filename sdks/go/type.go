package callboard

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"callboard.invalid/callboard/pb/typev1"
)

// The kinds of types.
const (
	Keyed  = typev1.Kind_KIND_UNNAMED // one actor for each key; the default
	Named  = typev1.Kind_KIND_NAMED   // a single actor
	Pooled = typev1.Kind_KIND_POOLED  // concurrent instances without key or state
)

// The durabilities of types.
const (
	Durable  = typev1.Durability_DURABILITY_DURABLE  // saved before each reply; the default
	Snapshot = typev1.Durability_DURABILITY_SNAPSHOT // saved periodically
	Volatile = typev1.Durability_DURABILITY_VOLATILE // never saved
)

// The receivers of a subscription. The default is DeliverEvery for a named type, and otherwise DeliverActive.
const (
	DeliverActive = typev1.Deliver_DELIVER_ACTIVE // the actors in memory
	DeliverEvery  = typev1.Deliver_DELIVER_EVERY  // all actors with a stored state
)

// Type defines an actor type whose state is an S. The state is stored as protobuf if *S is a message, and otherwise as
// JSON. Use [None] for a type without state. Only Name and Actions are required; zero means the node's default.
type Type[S any] struct {
	Name       string
	Actions    []Handler[S]
	Kind       typev1.Kind       // Keyed, Named or Pooled
	Durability typev1.Durability // Durable, Snapshot or Volatile

	// Initial returns the state of a new actor. The default is the zero value.
	Initial func() *S
	// FillMissing gives the fields that a stored JSON state lacks their values from Initial, also in nested structs.
	// It does not apply to a field with omitempty or omitzero, whose absence means that it is zero.
	FillMissing bool
	// StateVersion is stored with each state. A host rejects states with a higher version.
	StateVersion uint32
	// Migrate converts a state with a lower version. It returns an *S or, for a JSON state, any value that encodes
	// like one. A map[string]any keeps the fields that the migration does not know.
	Migrate func(old StoredState) (any, error)

	// Timers maps the names of actions to the intervals at which they run while the actor is in memory.
	Timers        map[string]time.Duration
	Subscriptions []Subscription

	// Indexes maps names to indexed fields, such as "status, endsAt timestamp". The fields have their stored names.
	Indexes map[string]string
	// Queries maps names to queries, such as "SELECT * WHERE status = :status". See [NewQuery].
	Queries map[string]string
	// QueryTools makes the queries with these names tools of the MCP endpoint. For an action, see [AsTool].
	QueryTools map[string]Tool
	// Sources make the type a projection.
	Sources []Source
	// Log configures the log of each actor. If it is nil, a log that an earlier version made internal stays internal.
	Log *LogSettings
	// CallHistory makes the node store a record of each turn of a durable type.
	CallHistory *CallHistory

	IdleTimeout      time.Duration // how long an actor stays in memory without a call
	SnapshotInterval time.Duration // how often a Snapshot actor is saved
	TurnTimeout      time.Duration // how long a turn may run without a heartbeat
	Outcomes         time.Duration // how long request ids are remembered
	HistoryAge       time.Duration // how long past states are kept
	HistoryRevisions uint32        // how many past states are kept
	MailboxLimit     uint32        // how many calls may wait for one actor
	Shards           uint32        // the number of partitions; fixed by the first registration
	PoolMin, PoolMax uint32        // the bounds on the instances of a Pooled type
	SpeculationOff   bool          // makes each turn wait until the previous turn has committed

	// Service and Comments describe the type's protobuf service. Generated code sets them.
	Service  string
	Comments map[string]string
}

// AnyType is a *[Type] with any state type, a *[WorkflowType] or a [StreamType].
type AnyType interface {
	register(*registry) error
}

// Subscription delivers the messages of a channel to an action.
type Subscription struct {
	Channel string
	Action  string         // the default is "receive"
	Deliver typev1.Deliver // DeliverActive or DeliverEvery
}

// Configure adds options to an action, for example to one of a generated type. It panics if there is no such action.
func (t *Type[S]) Configure(action string, opts ...ActionOption) {
	i := slices.IndexFunc(t.Actions, func(h Handler[S]) bool { return h.definition.GetName() == action })
	if i < 0 {
		panic("callboard: the type " + t.Name + " has no action " + action)
	}
	t.Actions[i].definition = configured(proto.CloneOf(t.Actions[i].definition), opts)
}

// Handler is an action that is bound to a function. [Handle] and [HandleStream] create one.
type Handler[S any] struct {
	actorType     string
	definition    *typev1.ActionDefinition
	input, output protoreflect.MessageDescriptor
	invoke        func(*Context[S]) (any, error)
}

// Handle binds an action to a function. If f returns an error or panics, its state changes and side effects are
// discarded. A call without an argument passes the zero value or an empty message.
func Handle[S, In, Out any](a Action[In, Out], f func(*Context[S], In) (Out, error), opts ...ActionOption) Handler[S] {
	return Handler[S]{
		actorType:  a.actorType,
		definition: configured(&typev1.ActionDefinition{Name: a.name}, opts),
		input:      descriptorOf[In](),
		output:     descriptorOf[Out](),
		invoke: func(ctx *Context[S]) (any, error) {
			in, err := decode[In]("argument", ctx.frame.Payload)
			if err != nil {
				return nil, argumentUnreadable(a.name, err)
			}
			return f(ctx, in)
		},
	}
}

// ActionOption is a setting of an action.
type ActionOption func(*typev1.ActionDefinition)

func configured(definition *typev1.ActionDefinition, opts []ActionOption) *typev1.ActionDefinition {
	for _, apply := range opts {
		apply(definition)
	}
	return definition
}

// ReadOnly declares that the action needs no commit. Its state changes are discarded, and side effects panic.
func ReadOnly() ActionOption { return func(d *typev1.ActionDefinition) { d.ReadOnly = true } }

// Internal allows only actors, schedules, timers and subscriptions to call the action.
func Internal() ActionOption { return func(d *typev1.ActionDefinition) { d.Internal = true } }

// SpeculationOff makes the action wait until the actor's previous turn has committed.
func SpeculationOff() ActionOption {
	return func(d *typev1.ActionDefinition) { d.SpeculationOff = true }
}

// TurnTimeout overrides the type's turn timeout.
func TurnTimeout(timeout time.Duration) ActionOption {
	return func(d *typev1.ActionDefinition) { d.TurnTimeoutMs = millis(timeout) }
}

// RetryPolicy controls the retries of failed one-way calls and steps. Zero means the node's default.
type RetryPolicy struct {
	Attempts        uint32        // in total; 1 disables retries
	Pause, PauseMax time.Duration // the first and the longest delay
	Reasons         []string      // the declared errors that are retried too
}

// Retries sets the action's retry policy.
func Retries(p RetryPolicy) ActionOption {
	return func(d *typev1.ActionDefinition) { d.Retry = p.proto() }
}

func (p RetryPolicy) proto() *typev1.RetryPolicy {
	return &typev1.RetryPolicy{AttemptsMax: p.Attempts, PauseMs: millis(p.Pause), PauseMaxMs: millis(p.PauseMax), Reasons: p.Reasons}
}
