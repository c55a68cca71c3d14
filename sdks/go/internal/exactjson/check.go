package exactjson

import (
	"bytes"
	"cmp"
	"encoding"
	stdjson "encoding/json"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
)

// shape caches what the checks need to know about a type. There is one for each type of the program.
type shape struct {
	custom   bool // the type has its own encoding
	borrowed bool // an embedded field has its own encoding, which Go promotes to the whole struct
	fields   []field
}

type field struct {
	index  int
	name   string
	hidden bool
}

var shapes sync.Map

var marshalers = []reflect.Type{
	reflect.TypeFor[json.Marshaler](), reflect.TypeFor[json.MarshalerTo](),
	reflect.TypeFor[encoding.TextMarshaler](), reflect.TypeFor[encoding.TextAppender](),
}

func hasMarshaler(t reflect.Type) bool {
	return slices.ContainsFunc(marshalers, reflect.PointerTo(t).Implements)
}

func shapeOf(t reflect.Type) *shape {
	if cached, ok := shapes.Load(t); ok {
		return cached.(*shape)
	}
	s := &shape{custom: hasMarshaler(t)}
	for i := 0; t.Kind() == reflect.Struct && i < t.NumField(); i++ {
		f := t.Field(i)
		if f.Tag.Get("json") == "-" {
			continue
		}
		if f.Type.Kind() == reflect.Pointer {
			f.Type = f.Type.Elem()
		}
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		promoted := f.Anonymous && f.Type.Kind() == reflect.Struct
		s.borrowed = s.borrowed || f.Anonymous && hasMarshaler(f.Type)
		s.fields = append(s.fields, field{i, cmp.Or(name, f.Name), !f.IsExported() && !promoted})
	}
	shapes.Store(t, s)
	return s
}

func isScalar(kind reflect.Kind) bool { return kind <= reflect.Complex128 || kind == reflect.String }

// checkComplete finds data that the encoder omits, or whose type a reader cannot know.
func checkComplete(v reflect.Value) *pathError {
	if isScalar(v.Kind()) {
		return nil
	}
	s := shapeOf(v.Type())
	if s.custom {
		return nil
	}
	switch v.Kind() {
	case reflect.Interface:
		if held := reflect.Indirect(v.Elem()); held.IsValid() && losesType(held.Type()) {
			return problemf("a %v in an interface would be read back as another type; use a typed field", held.Type())
		}
		return checkComplete(v.Elem())
	case reflect.Pointer:
		return checkComplete(v.Elem())
	case reflect.Struct:
		for _, f := range s.fields {
			if !f.hidden {
				if err := checkComplete(v.Field(f.index)); err != nil {
					return err.under(".%s", f.name)
				}
			} else if !v.Field(f.index).IsZero() {
				return problemf("an unexported field would be lost; export it, or tag it `json:\"-\"`").under(".%s", f.name)
			}
		}
	case reflect.Slice, reflect.Array:
		for i := 0; i < v.Len() && !isScalar(v.Type().Elem().Kind()); i++ {
			if err := checkComplete(v.Index(i)); err != nil {
				return err.under("[%d]", i)
			}
		}
	case reflect.Map:
		for entries := v.MapRange(); !isScalar(v.Type().Elem().Kind()) && entries.Next(); {
			if err := checkComplete(entries.Value()); err != nil {
				return err.under(".%v", entries.Key())
			}
		}
	}
	return nil
}

func isRaw(t reflect.Type) bool {
	return t == reflect.TypeFor[stdjson.RawMessage]() || t == reflect.TypeFor[jsontext.Value]()
}

func losesType(t reflect.Type) bool {
	return t == reflect.TypeFor[[]byte]() || t == reflect.TypeFor[time.Duration]() || shapeOf(t).custom && !isRaw(t)
}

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
			if err := compare(value, b.MapIndex(key)); err != nil {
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
