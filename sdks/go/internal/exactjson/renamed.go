package exactjson

import (
	"encoding/json/jsontext"
	"reflect"
	"slices"
	"strings"
	"sync"
)

// inspectedElementsMax limits the cost for a long list or map, whose elements all have the same type.
const inspectedElementsMax = 100

var typesWithStructs sync.Map

// Evidence is what an object must lack so that its unread fields count as renamed.
type Evidence int

const (
	// LacksRequired needs a missing field that the encoder never omits.
	LacksRequired Evidence = iota
	// LacksAny needs any missing field.
	LacksAny
	// LacksNothing also counts the fields that were only removed.
	LacksNothing
)

// RenamedFields returns each field of stored that has a value which t does not read, if its object has the evidence.
func RenamedFields(t reflect.Type, stored jsontext.Value, evidence Evidence) []string {
	if !reaches(&typesWithStructs, t, isPlainStruct) || shapeOf(t).custom || shapeOf(t).message || hasUnmarshaler(reflect.New(t).Interface()) {
		return nil
	}
	switch t.Kind() {
	case reflect.Pointer:
		return RenamedFields(t.Elem(), stored, evidence)
	case reflect.Struct:
		return renamedInStruct(t, parseObject(stored), evidence)
	}
	if stored.Kind() != '[' && stored.Kind() != '{' {
		return nil
	}
	parts := children(stored) // the keys of a map are strings, in which nothing is found
	var names []string
	for _, part := range parts[:min(len(parts), inspectedElementsMax)] {
		names = append(names, RenamedFields(t.Elem(), part, evidence)...)
	}
	return names
}

func renamedInStruct(t reflect.Type, fields object, evidence Evidence) (names []string) {
	members, lacksField := shapeOf(t).members, evidence == LacksNothing
	for _, m := range members {
		name, found := fields.find(m.name, members)
		if !found {
			lacksField = lacksField || evidence == LacksAny || !m.optional
		} else {
			names = append(names, RenamedFields(m.typ, fields.values[name], evidence)...)
		}
	}
	if !lacksField || readsAnyName(t) {
		return names
	}
	for _, name := range fields.names {
		if !isEmpty(fields.values[name]) && !slices.ContainsFunc(members, func(m member) bool { return strings.EqualFold(m.name, name) }) {
			names = append(names, name)
		}
	}
	return names
}

// readsAnyName reports whether the struct has a field that collects the unknown fields.
func readsAnyName(t reflect.Type) bool {
	return slices.ContainsFunc(reflect.VisibleFields(t), func(f reflect.StructField) bool {
		return indirect(f.Type).Kind() != reflect.Struct && slices.Contains(strings.Split(f.Tag.Get("json"), ",")[1:], "embed")
	})
}
