package callboard

import (
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"callboard.invalid/callboard/pb/optionsv1"
	"callboard.invalid/callboard/pb/typev1"
)

// Source is a durable type whose committed changes a projection receives.
type Source struct {
	Type          string
	Action        string   // the projection's action, which takes a [Change]; the node makes it internal
	Key           string   // the field with the receiving actor's key, or a list such as labels[]; the default is the source's key
	Fields        []string // the top-level fields that a change includes; the default is all
	SourceActions []string // if set, the projection receives every successful turn of these actions, and nothing else
	StateOnly     bool     // the action takes the source's new state instead of a change; deletions are not sent
}

// LogSettings configures the log of each actor. Zero means no limit.
type LogSettings struct {
	MaxEntries uint64
	MaxAge     time.Duration
	Internal   bool // only actors and principals with the viewer role may read the log
}

// CallHistory configures the stored records of a type's turns.
type CallHistory struct {
	MaxAge   time.Duration // how long records are kept; the default is 30 days
	Payloads bool          // stores the argument and the reply too
}

func (h *CallHistory) proto() *typev1.CallHistorySettings {
	if h == nil {
		return nil
	}
	return &typev1.CallHistorySettings{MaxAgeMs: millis(h.MaxAge), Payloads: h.Payloads}
}

// hasCallHistory reports whether a type or its service, which may be nil, records its calls.
func hasCallHistory(d *typev1.ActorTypeDefinition, service protoreflect.ServiceDescriptor) bool {
	if d.CallHistory != nil || service == nil {
		return d.CallHistory != nil
	}
	actor := proto.GetExtension(service.Options(), optionsv1.E_Actor).(*optionsv1.ActorOptions)
	workflow := proto.GetExtension(service.Options(), optionsv1.E_Workflow).(*optionsv1.WorkflowOptions)
	return actor.GetCallHistory() != nil || workflow.GetCallHistory() != nil
}

// addDeclarations adds the indexes, queries, sources, and the settings of the log and the call history. The node validates them.
func (t *Type[S]) addDeclarations(d *typev1.ActorTypeDefinition) {
	for _, name := range slices.Sorted(maps.Keys(t.Indexes)) {
		d.Indexes = append(d.Indexes, &typev1.IndexDefinition{Name: name, Fields: t.Indexes[name]})
	}
	for _, name := range slices.Sorted(maps.Keys(t.Queries)) {
		query := &typev1.QueryDefinition{Name: name, Sql: t.Queries[name]}
		if tool, isTool := t.QueryTools[name]; isTool {
			query.Tool = tool.proto()
		}
		d.Queries = append(d.Queries, query)
	}
	for _, s := range t.Sources {
		d.Sources = append(d.Sources, &typev1.SourceDefinition{
			Type: s.Type, Action: s.Action, Key: s.Key, StateOnly: s.StateOnly,
			Fields: slices.Clone(s.Fields), SourceActions: slices.Clone(s.SourceActions),
		})
	}
	d.CallHistory = t.CallHistory.proto()
	if t.Log != nil {
		d.Log = &typev1.LogSettings{MaxEntries: t.Log.MaxEntries, MaxAgeMs: millis(t.Log.MaxAge), Internal: t.Log.Internal}
	}
}

// hasDeclarations reports whether a type or its service, which may be nil, needs minorWithQueries.
func hasDeclarations(d *typev1.ActorTypeDefinition, service protoreflect.ServiceDescriptor) bool {
	if len(d.Indexes)+len(d.Queries)+len(d.Sources) > 0 || d.Log != nil {
		return true
	}
	if service == nil {
		return false
	}
	for i := range service.Methods().Len() {
		if proto.HasExtension(service.Methods().Get(i).Options(), optionsv1.E_Query) {
			return true
		}
	}
	actor := proto.GetExtension(service.Options(), optionsv1.E_Actor).(*optionsv1.ActorOptions)
	return len(actor.GetIndexes())+len(actor.GetSources()) > 0 || actor.GetLog() != nil
}
