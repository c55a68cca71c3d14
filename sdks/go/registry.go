package callboard

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"

	"callboard.invalid/callboard/internal/exactjson"
	"callboard.invalid/callboard/pb/hostv1"
	"callboard.invalid/callboard/pb/typev1"
)

// registry holds the types of a host. It is immutable once the host exists.
type registry struct {
	frame       *hostv1.Register
	runners     map[string]func(stored *Payload) runner
	files       []*descriptorpb.FileDescriptorProto
	hasInternal bool
	withQueries []string // the types that need minorWithQueries
	workflows   []string
	withStreams []string // the types that need minorWithStreams
	unfillable  []string // the fields with an initial value to which Type.FillMissing does not apply
	tracer      trace.Tracer
}

func newRegistry(system string, types []AnyType) (r *registry, err error) {
	if len(types) == 0 {
		return nil, errors.New("a host needs at least one actor type")
	}
	r = &registry{frame: &hostv1.Register{RegisterId: 1, System: system}, tracer: newTracer()}
	for _, t := range types {
		if err := t.register(r); err != nil {
			return nil, err
		}
	}
	r.frame.DescriptorSet, err = proto.MarshalOptions{Deterministic: true}.Marshal(&descriptorpb.FileDescriptorSet{File: r.files})
	return r, err
}

func (r *registry) has(name string) bool {
	return slices.ContainsFunc(r.frame.Types, func(d *typev1.ActorTypeDefinition) bool { return d.Name == name })
}

// include adds the file of a descriptor, after its imports, and returns the descriptor's name.
func (r *registry) include(descriptor protoreflect.Descriptor) string {
	if descriptor == nil {
		return ""
	}
	file := descriptor.ParentFile()
	if !slices.ContainsFunc(r.files, func(f *descriptorpb.FileDescriptorProto) bool { return f.GetName() == file.Path() }) {
		for i := range file.Imports().Len() {
			r.include(file.Imports().Get(i).FileDescriptor)
		}
		r.files = append(r.files, protodesc.ToFileDescriptorProto(file))
	}
	return string(descriptor.FullName())
}

func (t *Type[S]) register(r *registry) error {
	if err := t.validate(r); err != nil {
		return fmt.Errorf("actor type %q: %w", t.Name, err)
	}
	definition := t.definition()
	definition.StateType = r.include(descriptorOf[*S]())
	var service protoreflect.ServiceDescriptor
	if t.Service != "" {
		found, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(t.Service))
		if err != nil {
			return fmt.Errorf("actor type %q: service %s: %w", t.Name, t.Service, err)
		}
		definition.Service = r.include(found)
		service, _ = found.(protoreflect.ServiceDescriptor)
	}
	if hasDeclarations(definition, service) {
		r.withQueries = append(r.withQueries, t.Name)
	}
	if hasCallHistory(definition, service) {
		r.withStreams = append(r.withStreams, t.Name)
	}
	actions := map[string]*boundAction[S]{}
	for _, handler := range t.Actions {
		action := proto.CloneOf(handler.definition)
		action.InputType, action.OutputType = r.include(handler.input), r.include(handler.output)
		definition.Actions = append(definition.Actions, action)
		actions[action.Name] = &boundAction[S]{Handler: handler}
		r.hasInternal = r.hasInternal || action.Internal
	}
	r.frame.Types = append(r.frame.Types, definition)
	codec := newStateCodec(t)
	if codec.fillMissing {
		r.unfillable = append(r.unfillable, exactjson.Unfillable(t.Name, reflect.ValueOf(codec.initial()))...)
	}
	put(&r.runners, t.Name, func(stored *Payload) runner {
		return &typedRunner[S]{actions: actions, state: stateCell[S]{codec: codec, received: stored}}
	})
	return nil
}

// validate finds the mistakes that a node cannot see. The node checks names and limits.
func (t *Type[S]) validate(r *registry) error {
	switch {
	case r.has(t.Name):
		return errors.New("it is passed to the host twice")
	case descriptorOf[S]() != nil:
		return errors.New("the state type must be the message's struct, not a pointer to it")
	case t.Kind == Pooled && !isNone[S]():
		return errors.New("a pool has no state; use callboard.None as its state type")
	case t.FillMissing && descriptorOf[*S]() != nil:
		return errors.New("FillMissing needs a JSON state, because protobuf cannot tell a missing field from zero")
	case t.Migrate != nil && t.StateVersion == 0:
		return errors.New("its Migrate would never run; set StateVersion")
	case min(t.IdleTimeout, t.SnapshotInterval, t.TurnTimeout, t.Outcomes, t.HistoryAge) < 0, t.Log != nil && t.Log.MaxAge < 0,
		t.CallHistory != nil && t.CallHistory.MaxAge < 0:
		return errors.New("a duration is negative")
	}
	for name := range t.QueryTools {
		if _, isDeclared := t.Queries[name]; !isDeclared {
			return fmt.Errorf("QueryTools has the query %q, which is not in Queries", name)
		}
	}
	for _, handler := range t.Actions {
		if handler.actorType != t.Name {
			return fmt.Errorf("its action %q is declared for the type %q", handler.definition.GetName(), handler.actorType)
		}
	}
	return nil
}

func (t *Type[S]) definition() *typev1.ActorTypeDefinition {
	d := &typev1.ActorTypeDefinition{
		Name: t.Name, Kind: cmp.Or(t.Kind, Keyed), StateVersion: t.StateVersion, Comments: maps.Clone(t.Comments),
		IdleTimeoutMs: millis(t.IdleTimeout), SnapshotIntervalMs: millis(t.SnapshotInterval),
		TurnTimeoutMs: millis(t.TurnTimeout), OutcomesMs: millis(t.Outcomes),
		HistoryAgeMs: millis(t.HistoryAge), HistoryRevisions: t.HistoryRevisions,
		MailboxLimit: t.MailboxLimit, Shards: t.Shards, PoolMin: t.PoolMin, PoolMax: t.PoolMax, SpeculationOff: t.SpeculationOff,
	}
	if t.Kind != Pooled {
		d.Durability = cmp.Or(t.Durability, Durable)
	}
	for _, action := range slices.Sorted(maps.Keys(t.Timers)) {
		d.Timers = append(d.Timers, &typev1.TimerDefinition{Action: action, IntervalMs: millis(t.Timers[action])})
	}
	for _, s := range t.Subscriptions {
		d.Subscriptions = append(d.Subscriptions, &typev1.ChannelSubscription{Channel: s.Channel, Action: s.Action, Deliver: s.Deliver})
	}
	t.addDeclarations(d)
	return d
}

func isNone[S any]() bool {
	_, none := any((*S)(nil)).(*None)
	return none
}
