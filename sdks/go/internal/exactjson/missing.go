package exactjson

import (
	"encoding/json/jsontext"
	"reflect"
	"slices"
	"strings"
	"sync"
)

// FillMissing adds the fields that the encoded struct stored lacks, also in nested structs, with their values from
// initial. It returns nil if nothing was added. It calls initial only if a field is missing.
//
// A field that the encoder may omit is never added, because its absence may mean that a turn has cleared it.
func FillMissing(t reflect.Type, stored []byte, initial func() []byte) []byte {
	t = indirect(t)
	if !isPlainStruct(t) || jsontext.Value(stored).Kind() != '{' {
		return nil
	}
	fields := parseObject(stored)
	defaults := sync.OnceValue(func() object { return parseObject(initial()) })
	changed := false
	for _, m := range shapeOf(t).members {
		initialValue := func() []byte { return defaults().values[m.name] }
		name, found := fields.find(m.name, shapeOf(t).members)
		var value []byte
		if found {
			value = FillMissing(m.typ, fields.values[name], initialValue)
		} else if !m.optional {
			value = initialValue()
		}
		if value != nil {
			fields.set(name, value)
			changed = true
		}
	}
	if !changed {
		return nil
	}
	return fields.encode()
}

// find returns the name of the field that the decoder reads into the member with the given name.
func (o object) find(name string, members []member) (string, bool) {
	if o.values[name] != nil {
		return name, true
	}
	for _, stored := range o.names {
		if strings.EqualFold(stored, name) && !slices.ContainsFunc(members, func(m member) bool { return m.name == stored }) {
			return stored, true
		}
	}
	return name, false
}

func isPlainStruct(t reflect.Type) bool { return t.Kind() == reflect.Struct && !shapeOf(t).custom }

// Unfillable returns the paths of the fields that have a value in initial, but that FillMissing never adds.
func Unfillable(root string, initial reflect.Value) (paths []string) {
	if initial = reflect.Indirect(initial); !initial.IsValid() || !isPlainStruct(initial.Type()) {
		return nil
	}
	for _, m := range shapeOf(initial.Type()).members {
		if value, err := initial.FieldByIndexErr(m.index); err != nil || isBlank(value) {
			continue
		} else if m.optional {
			paths = append(paths, root+"."+m.name)
		} else {
			paths = append(paths, Unfillable(root+"."+m.name, value)...)
		}
	}
	return paths
}

// AllocateMaps replaces the nil maps in a decoded value with empty maps, so that an action can add entries to a map
// that the JSON lacked. It reports whether it changed the value.
func AllocateMaps(pointer any) bool { return allocateMaps(reflect.ValueOf(pointer)) }

func allocateMaps(v reflect.Value) (changed bool) {
	if isScalar(v.Kind()) || !hasMaps(v.Type()) {
		return false
	}
	switch v.Kind() {
	case reflect.Pointer:
		return allocateMaps(v.Elem())
	case reflect.Struct:
		s := shapeOf(v.Type())
		if s.ordered {
			_, values := orderedParts(v)
			return allocateInValues(values)
		}
		for _, f := range s.fields {
			changed = !f.hidden && allocateMaps(v.Field(f.index)) || changed
		}
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			changed = allocateMaps(v.Index(i)) || changed
		}
	case reflect.Map:
		if v.IsNil() && v.CanSet() {
			v.Set(reflect.MakeMap(v.Type()))
			return true
		}
		return allocateInValues(v)
	}
	return changed
}

func allocateInValues(entries reflect.Value) (changed bool) {
	if entries.Len() == 0 || !hasMaps(entries.Type().Elem()) {
		return false
	}
	value := reflect.New(entries.Type().Elem()).Elem() // the values of a map cannot be changed in place
	for entry := entries.MapRange(); entry.Next(); {
		if value.SetIterValue(entry); allocateMaps(value) {
			entries.SetMapIndex(entry.Key(), value)
			changed = true
		}
	}
	return changed
}

var typesWithMaps sync.Map

func hasMaps(t reflect.Type) bool {
	return reaches(&typesWithMaps, t, func(t reflect.Type) bool { return t.Kind() == reflect.Map })
}

// reaches reports whether t or one of its parts is a wanted type. Each kind of search has its own cache.
func reaches(cache *sync.Map, t reflect.Type, wanted func(reflect.Type) bool) bool {
	found, ok := cache.Load(t)
	if !ok {
		found = search(t, wanted, map[reflect.Type]bool{})
		cache.Store(t, found)
	}
	return found.(bool)
}

func search(t reflect.Type, wanted func(reflect.Type) bool, seen map[reflect.Type]bool) bool {
	if seen[t] || wanted(t) {
		return !seen[t]
	}
	seen[t] = true
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return search(t.Elem(), wanted, seen)
	case reflect.Struct:
		return slices.ContainsFunc(shapeOf(t).fields, func(f field) bool { return !f.hidden && search(t.Field(f.index).Type, wanted, seen) })
	}
	return false
}
