package exactjson

import (
	stdjson "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"reflect"
	"strconv"
	"sync"
	"time"
)

// A type often has only MarshalJSON, to add a computed field, or only UnmarshalJSON, to set defaults. The method calls
// encoding/json, for which a duration is a number of nanoseconds, while this package handles the other direction with
// ISO 8601. The functions in this file reconcile the two. Elsewhere a number is no duration, because it has no unit.

var (
	durationType       = reflect.TypeFor[time.Duration]()
	typesWithDurations sync.Map
)

func hasDurations(t reflect.Type) bool {
	return reaches(&typesWithDurations, t, func(t reflect.Type) bool { return t == durationType })
}

// readOwnOutput reads a type that has only MarshalJSON.
func readOwnOutput(dec *jsontext.Decoder, target json.Marshaler) error {
	if hasUnmarshaler(target) || !hasDurations(reflect.TypeOf(target)) {
		return errors.ErrUnsupported
	}
	return json.UnmarshalDecode(dec, target, json.WithUnmarshalers(json.JoinUnmarshalers(
		json.UnmarshalFromFunc(readNanoseconds), scalarUnmarshalers,
	)))
}

func readNanoseconds(dec *jsontext.Decoder, d *time.Duration) error {
	if dec.PeekKind() != '0' {
		return errors.ErrUnsupported
	}
	return json.UnmarshalDecode(dec, (*int64)(d))
}

// readWithOwnMethod reads a type that has only UnmarshalJSON. The method gets nanoseconds only if it rejects ISO 8601.
func readWithOwnMethod(dec *jsontext.Decoder, target json.Unmarshaler) error {
	t := reflect.TypeOf(target).Elem()
	if shapeOf(t).custom || !hasDurations(t) {
		return errors.ErrUnsupported
	}
	data, err := dec.ReadValue()
	if err != nil {
		return err
	}
	err = target.UnmarshalJSON(data)
	if mismatch, ok := errors.AsType[*stdjson.UnmarshalTypeError](err); ok && mismatch.Type == durationType {
		reflect.ValueOf(target).Elem().SetZero()
		return target.UnmarshalJSON(withNanoseconds(t, data))
	}
	return err
}

// withNanoseconds replaces the ISO 8601 durations in the encoding of a t.
func withNanoseconds(t reflect.Type, data jsontext.Value) jsontext.Value {
	switch t = indirect(t); {
	case t == durationType:
		var d time.Duration
		if data.Kind() == '"' && json.Unmarshal(data, &d, json.WithUnmarshalers(scalarUnmarshalers)) == nil {
			return strconv.AppendInt(nil, int64(d), 10)
		}
	case shapeOf(t).custom || !hasDurations(t):
	case data.Kind() == '[' && (t.Kind() == reflect.Slice || t.Kind() == reflect.Array):
		elements := children(data)
		for i, element := range elements {
			elements[i] = withNanoseconds(t.Elem(), element)
		}
		return enclose('[', elements, ']')
	case data.Kind() == '{' && t.Kind() == reflect.Map:
		entries := parseObject(data)
		for name, value := range entries.values {
			entries.values[name] = withNanoseconds(t.Elem(), value)
		}
		return entries.encode()
	case data.Kind() == '{':
		fields, members := parseObject(data), shapeOf(t).members
		for _, m := range members {
			if name, found := fields.find(m.name, members); found {
				fields.values[name] = withNanoseconds(m.typ, fields.values[name])
			}
		}
		return fields.encode()
	}
	return data
}
