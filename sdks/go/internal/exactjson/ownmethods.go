package exactjson

import (
	"fmt"
	"iter"
	"reflect"
	"slices"
	"sync"
	"time"
)

var typesWithOwnMethods sync.Map

// DescribeChange is like DescribeLoss, for a value that its own marshalling methods change. data is its encoding.
// Compare cannot see such a change, because it compares the output of those methods.
func DescribeChange(value reflect.Value, data []byte) string {
	if value.Kind() == reflect.Interface || !reaches(&typesWithOwnMethods, value.Type(), hasOwnMethods) {
		return ""
	}
	decoded := reflect.New(value.Type())
	if UnmarshalWithMessages("value", data, decoded.Interface()) != nil {
		return "" // the reader gets this error
	}
	if changed := findChanged(value, decoded.Elem()); changed != nil {
		return fmt.Sprintf("has a %v that its own JSON methods change; use a type that keeps the whole value", changed)
	}
	return ""
}

// hasOwnMethods is false for a time, which is common and keeps its instant.
func hasOwnMethods(t reflect.Type) bool {
	return shapeOf(t).custom && t != reflect.TypeFor[time.Time]()
}

func findChanged(value, decoded reflect.Value) reflect.Type {
	if !value.IsValid() || !decoded.IsValid() || !reaches(&typesWithOwnMethods, value.Type(), hasOwnMethods) {
		return nil
	}
	if hasOwnMethods(value.Type()) {
		if hasChanged(value, decoded, map[uintptr]bool{}) {
			return value.Type()
		}
		return nil
	}
	for part, other := range pairsOf(value, decoded) {
		if changed := findChanged(part, other); changed != nil {
			return changed
		}
	}
	return nil
}

// hasChanged ignores blank parts, because a method often fills in a default or a cache. It remembers pointers, because
// a method may leave out one that closes a cycle.
func hasChanged(value, decoded reflect.Value, seen map[uintptr]bool) bool {
	switch {
	case !value.IsValid() || isBlank(value):
		return false
	case !decoded.IsValid():
		return true
	case isScalar(value.Kind()):
		return !value.Equal(decoded)
	case value.Type() == reflect.TypeFor[time.Time]() && value.CanInterface():
		return !sameEncoding(value.Interface(), decoded.Interface())
	case value.Kind() == reflect.Pointer:
		if seen[value.Pointer()] {
			return false
		}
		seen[value.Pointer()] = true
	case value.Kind() == reflect.Slice && shapeOf(value.Type()).custom:
		return false // a set may sort its items, and an address has two forms
	}
	for part, other := range pairsOf(value, decoded) {
		if hasChanged(part, other, seen) {
			return true
		}
	}
	return false
}

// pairsOf returns the parts of a value with their decoded copies. A copy is invalid if it is missing.
func pairsOf(value, decoded reflect.Value) iter.Seq2[reflect.Value, reflect.Value] {
	return func(yield func(reflect.Value, reflect.Value) bool) {
		switch value.Kind() {
		case reflect.Pointer:
			yield(value.Elem(), decoded.Elem())
		case reflect.Struct:
			fields := shapeOf(value.Type()).fields
			// A number such as big.Float has several forms of one value in its unexported fields.
			isOpaque := slices.ContainsFunc(fields, func(f field) bool { return f.hidden && !isScalar(value.Field(f.index).Kind()) })
			for _, f := range fields {
				if (!f.hidden || !isOpaque) && !yield(value.Field(f.index), decoded.Field(f.index)) {
					return
				}
			}
		case reflect.Slice, reflect.Array:
			for i := range min(value.Len(), decoded.Len()) {
				if !yield(value.Index(i), decoded.Index(i)) {
					return
				}
			}
		case reflect.Map:
			for key, item := range value.Seq2() {
				if !yield(item, decoded.MapIndex(key)) {
					return
				}
			}
		}
	}
}
