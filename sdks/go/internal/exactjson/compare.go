package exactjson

import (
	"bytes"
	"cmp"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"reflect"
	"time"
)

// Compare returns an error with the path of the first difference between a value that Marshal has accepted and a
// decoded value of the same type. A nil slice or map equals an empty one.
func Compare(root string, value, decoded any) error {
	if err := compare(reflect.ValueOf(value), reflect.ValueOf(decoded)); err != nil {
		return err.under("%s", root)
	}
	return nil
}

// Difference returns the path of the difference that Compare reports, or "".
func Difference(root string, value, decoded any) string {
	if err := compare(reflect.ValueOf(value), reflect.ValueOf(decoded)); err != nil {
		return root + err.path
	}
	return ""
}

func expect(equal bool) *pathError {
	if equal {
		return nil
	}
	return problemf("the value would be read back differently; check its JSON name, tags and marshalling methods")
}

func compare(a, b reflect.Value) *pathError {
	switch {
	case !a.IsValid() || !b.IsValid():
		return expect(a.IsValid() == b.IsValid())
	case a.Type() != b.Type():
		return problemf("a value of type %v would be read back as %v; use that type, or a typed field", a.Type(), b.Type())
	case isScalar(a.Kind()):
		return expect(a.Equal(b))
	}
	s := shapeOf(a.Type())
	if s.ordered {
		keysA, valuesA := orderedParts(a)
		keysB, valuesB := orderedParts(b)
		return cmp.Or(compare(valuesA, valuesB), expect(compare(keysA, keysB) == nil))
	}
	if s.custom && !s.borrowed {
		return expect(!a.CanInterface() || sameEncoding(a.Interface(), b.Interface()))
	}
	switch a.Kind() {
	case reflect.Pointer, reflect.Interface:
		return compare(a.Elem(), b.Elem())
	case reflect.Struct:
		for _, f := range s.fields {
			if err := compare(a.Field(f.index), b.Field(f.index)); err != nil {
				return err.under(".%s", f.name)
			}
		}
	case reflect.Slice, reflect.Array:
		return compareLists(a, b)
	case reflect.Map:
		for key, value := range a.Seq2() {
			other := b.MapIndex(key)
			if !other.IsValid() && key.Type() == reflect.TypeFor[time.Time]() {
				return problemf("the key would be read back with another location, so a lookup would miss it; call its method UTC").under(".%v", key)
			}
			if err := compare(value, other); err != nil {
				return err.under(".%v", key)
			}
		}
		return expect(a.Len() == b.Len())
	}
	return nil
}

func compareLists(a, b reflect.Value) *pathError {
	if a.Type() == reflect.TypeFor[[]byte]() {
		return expect(bytes.Equal(a.Bytes(), b.Bytes()))
	}
	for i := range min(a.Len(), b.Len()) {
		if err := compare(a.Index(i), b.Index(i)); err != nil {
			return err.under("[%d]", i)
		}
	}
	return expect(a.Len() == b.Len())
}

// sameEncoding compares types such as big.Int, which have several representations of one value.
func sameEncoding(a, b any) bool {
	if at, ok := a.(time.Time); ok {
		return at.Equal(b.(time.Time))
	}
	// A set type may write its elements in a different order each time.
	if reflect.DeepEqual(a, b) {
		return true
	}
	first, errFirst := json.Marshal(a, options)
	second, errSecond := json.Marshal(b, options)
	return errFirst == nil && errSecond == nil && (bytes.Equal(first, second) || isEmptyRaw(a) && isEmptyRaw(b))
}

func isEmptyRaw(value any) bool {
	raw, ok := value.(jsontext.Value)
	return ok && (len(raw) == 0 || string(raw) == "{}")
}
