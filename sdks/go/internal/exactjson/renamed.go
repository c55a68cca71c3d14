package exactjson

import (
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/go-json-experiment/json/jsontext"
)

// inspectedElementsMax limits the cost for a long list or map, whose elements all have the same type.
const inspectedElementsMax = 100

var typesWithStructs sync.Map

// RenamedField returns a field of stored that has a value which t does not read, and whose object also lacks a field of
// its struct. It returns "" if there is none. A field that the encoder may omit does not count as lacking.
func RenamedField(t reflect.Type, stored jsontext.Value) string {
	if !reaches(&typesWithStructs, t, isPlainStruct) || shapeOf(t).custom || shapeOf(t).message || hasUnmarshaler(reflect.New(t).Interface()) {
		return ""
	}
	switch t.Kind() {
	case reflect.Pointer:
		return RenamedField(t.Elem(), stored)
	case reflect.Struct:
		return renamedInStruct(t, parseObject(stored))
	}
	if stored.Kind() != '[' && stored.Kind() != '{' {
		return ""
	}
	parts := children(stored) // the keys of a map are strings, in which nothing is found
	for _, part := range parts[:min(len(parts), inspectedElementsMax)] {
		if name := RenamedField(t.Elem(), part); name != "" {
			return name
		}
	}
	return ""
}

func renamedInStruct(t reflect.Type, fields object) string {
	members, lacksField := shapeOf(t).members, false
	for _, m := range members {
		name, found := fields.find(m.name, members)
		if !found {
			lacksField = lacksField || !m.optional
		} else if inner := RenamedField(m.typ, fields.values[name]); inner != "" {
			return inner
		}
	}
	if !lacksField || readsAnyName(t) {
		return ""
	}
	for _, name := range fields.names {
		if !isEmpty(fields.values[name]) && !slices.ContainsFunc(members, func(m member) bool { return strings.EqualFold(m.name, name) }) {
			return name
		}
	}
	return ""
}

// readsAnyName reports whether the struct has a field that collects the unknown fields.
func readsAnyName(t reflect.Type) bool {
	return slices.ContainsFunc(reflect.VisibleFields(t), func(f reflect.StructField) bool {
		return indirect(f.Type).Kind() != reflect.Struct && slices.Contains(strings.Split(f.Tag.Get("json"), ",")[1:], "embed")
	})
}
