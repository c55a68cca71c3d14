package exactjson

import (
	"cmp"
	"encoding"
	stdjson "encoding/json"
	"encoding/json/v2"
	"reflect"
	"slices"
	"strings"
	"sync"
)

// shape caches what the checks need to know about a type. There is one for each type of the program.
type shape struct {
	custom   bool // the type has its own encoding
	borrowed bool // an embedded field has its own encoding, which Go promotes to the whole struct
	ordered  bool // the type's only field is an embedded Entries
	message  bool // the type is a generated protobuf message
	fields   []field
	excluded []field  // the exported fields with the tag `json:"-"`
	members  []member // the fields of the JSON object, including those of embedded structs
	shadowed []member // the fields that are not written, because another field has their JSON name
}

// field is a field that a struct declares itself.
type field struct {
	index  int
	name   string
	hidden bool
}

// member is a field of a struct, or of a struct that it embeds.
type member struct {
	index    []int
	name     string
	typ      reflect.Type
	tagged   bool // the tag gives the name
	optional bool // the encoder omits the field for some values
}

// Entries holds the contents of an ordered map. The checks look inside a struct that only embeds it.
type Entries[K comparable, V any] struct {
	Keys   []K
	Values map[K]V
}

func (Entries[K, V]) isEntries() {}

var shapes sync.Map

var marshalers = []reflect.Type{
	reflect.TypeFor[json.Marshaler](), reflect.TypeFor[json.MarshalerTo](),
	reflect.TypeFor[encoding.TextMarshaler](), reflect.TypeFor[encoding.TextAppender](),
}

// locks are the types of the package sync that hold no data.
var locks = []reflect.Type{
	reflect.TypeFor[sync.Mutex](), reflect.TypeFor[sync.RWMutex](), reflect.TypeFor[sync.Once](), reflect.TypeFor[sync.WaitGroup](),
}

func hasMarshaler(t reflect.Type) bool {
	return slices.ContainsFunc(marshalers, reflect.PointerTo(t).Implements)
}

func indirect(t reflect.Type) reflect.Type {
	if t.Kind() == reflect.Pointer {
		return t.Elem()
	}
	return t
}

func isScalar(kind reflect.Kind) bool { return kind <= reflect.Complex128 || kind == reflect.String }

func shapeOf(t reflect.Type) *shape {
	if cached, ok := shapes.Load(t); ok {
		return cached.(*shape)
	}
	// A json.Number has marshalling methods, but writeNumber and readNumber replace them.
	s := &shape{custom: hasMarshaler(t) && t != reflect.TypeFor[stdjson.Number](), message: isMessage(t)}
	if t.Kind() == reflect.Struct {
		s.addFields(t)
		s.addMembers(t)
	}
	shapes.Store(t, s)
	return s
}

func (s *shape) addFields(t reflect.Type) {
	for f := range t.Fields() {
		fieldType := indirect(f.Type)
		isCache := s.message && (f.Name == "state" || f.Name == "sizeCache") // printing a message sets them
		if f.Tag.Get("json") == "-" && f.IsExported() && !slices.Contains(locks, fieldType) {
			s.excluded = append(s.excluded, field{index: f.Index[0], name: f.Name})
		}
		if isCache || f.Tag.Get("json") == "-" || slices.Contains(locks, fieldType) {
			continue
		}
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		promoted := f.Anonymous && fieldType.Kind() == reflect.Struct
		s.borrowed = s.borrowed || f.Anonymous && hasMarshaler(fieldType)
		s.ordered = t.NumField() == 1 && fieldType.PkgPath() == reflect.TypeFor[shape]().PkgPath() &&
			fieldType.Implements(reflect.TypeFor[interface{ isEntries() }]())
		s.fields = append(s.fields, field{f.Index[0], cmp.Or(name, f.Name), !f.IsExported() && !promoted})
	}
}

// addMembers applies the rule of encoding/json: of several fields with one name, only the least nested is written. A
// tag breaks a tie, and otherwise none is written.
func (s *shape) addMembers(t reflect.Type) {
	all := membersOf(t, member{}, []reflect.Type{t})
	for i, m := range all {
		wins := true
		for j, rival := range all {
			order := cmp.Compare(len(m.index), len(rival.index))
			wins = wins && (i == j || m.name != rival.name || order < 0 || order == 0 && m.tagged && !rival.tagged)
		}
		if wins {
			s.members = append(s.members, m)
		} else {
			s.shadowed = append(s.shadowed, m)
		}
	}
}

// membersOf lists the exported fields of t, which is embedded as outer in the last of the enclosing types.
func membersOf(t reflect.Type, outer member, enclosing []reflect.Type) (all []member) {
	for f := range t.Fields() {
		tag := f.Tag.Get("json")
		name, rest, _ := strings.Cut(tag, ",")
		flags := strings.Split(rest, ",")
		fieldType := indirect(f.Type)
		isStruct := fieldType.Kind() == reflect.Struct
		m := member{slices.Concat(outer.index, f.Index), cmp.Or(name, f.Name), f.Type, name != "", outer.optional}
		switch {
		case tag == "-" || !f.IsExported() && !(f.Anonymous && isStruct):
		case isStruct && name == "" && (f.Anonymous || slices.Contains(flags, "embed")):
			m.optional = m.optional || f.Type.Kind() == reflect.Pointer
			if !slices.Contains(enclosing, fieldType) {
				all = append(all, membersOf(fieldType, m, append(slices.Clip(enclosing), fieldType))...)
			}
		case !slices.Contains(flags, "embed"):
			omitsEmpty := slices.Contains(flags, "omitempty") && f.Type.Kind() != reflect.Struct
			m.optional = m.optional || omitsEmpty || slices.Contains(flags, "omitzero")
			all = append(all, m)
		}
	}
	return all
}

// orderedParts returns the keys and the values of an ordered map.
func orderedParts(v reflect.Value) (keys, values reflect.Value) {
	return v.Field(0).Field(0), v.Field(0).Field(1)
}
