package exactjson

import (
	"bytes"
	stdjson "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"math/big"
	"reflect"
	"slices"
	"time"
)

// completeness finds data that the encoder omits, or whose type a reader cannot know.
type completeness struct {
	typedByReader bool // the reader knows the types, even of values in interfaces
	neverRead     bool
	protoJSON     bool // messages are written as ProtoJSON
	errorsAsText  bool // errors are written without their fields
	exactTypes    bool // an interface may hold only untypedValues, and a big.Float must keep its precision
	allExported   bool // an exported field with the tag `json:"-"` must be blank
}

// untypedValues are the types that the decoder puts into an interface.
var untypedValues = []reflect.Type{
	reflect.TypeFor[string](), reflect.TypeFor[bool](), reflect.TypeFor[stdjson.Number](), reflect.TypeFor[[]any](), reflect.TypeFor[map[string]any](),
}

// parsedPrecision is the precision of a decoded big.Float.
const parsedPrecision = 64

var errPrecision = errors.New("has a big.Float, which is read back with a precision of 64 bits; use a big.Rat or a string")

// DescribeLoss completes a sentence about a value that is read back with another type or precision, or returns an empty
// text. MarshalWithMessages must have accepted v.
func DescribeLoss(v reflect.Value) string {
	switch problem := (completeness{protoJSON: true, exactTypes: true}).check(v); {
	case problem == nil:
		return ""
	case problem.cause == errPrecision:
		return errPrecision.Error()
	}
	return "has a value in an interface that is read back as another type, such as an int as a json.Number; use a typed field"
}

// DescribeExclusion is like DescribeLoss, for an exported field that its tag excludes. That tag often only hides the field
// from an API.
func DescribeExclusion(v reflect.Value) string {
	if problem := (completeness{protoJSON: true, allExported: true}).check(v); problem != nil {
		return problem.problem
	}
	return ""
}

func (c completeness) check(v reflect.Value) *pathError {
	if isScalar(v.Kind()) {
		return nil
	}
	s := shapeOf(v.Type())
	switch {
	case s.message && c.protoJSON:
		return nil
	case c.errorsAsText && reflect.PointerTo(v.Type()).Implements(reflect.TypeFor[error]()):
		return nil
	case s.ordered:
		_, values := orderedParts(v)
		return c.check(values)
	case s.custom:
		return c.checkCustom(v, s)
	}
	switch v.Kind() {
	case reflect.Interface:
		held := reflect.Indirect(v.Elem())
		if c.typedByReader && held.IsValid() && held.Type() == durationType {
			return problemf("a query would compare a time.Duration as text; store and compare a number, such as milliseconds")
		}
		isInexact := c.exactTypes && held.IsValid() && !slices.Contains(untypedValues, v.Elem().Type())
		if isInexact || !c.typedByReader && !c.neverRead && held.IsValid() && losesType(held.Type()) {
			return problemf("a %v in an interface would be read back as another type; use a typed field", held.Type())
		}
		problem := c.check(v.Elem())
		if problem != nil && v.Type() == reflect.TypeFor[error]() {
			return problemf("JSON cannot hold a value of type error; use a string field with its message or code")
		}
		return problem
	case reflect.Pointer:
		return c.check(v.Elem())
	case reflect.Struct:
		return c.checkStruct(v, s)
	case reflect.Slice, reflect.Array:
		for i := 0; i < v.Len() && !isScalar(v.Type().Elem().Kind()); i++ {
			if err := c.check(v.Index(i)); err != nil {
				return err.under("[%d]", i)
			}
		}
	case reflect.Map:
		for entries := v.MapRange(); !isScalar(v.Type().Elem().Kind()) && entries.Next(); {
			if err := c.check(entries.Value()); err != nil {
				return err.under(".%v", entries.Key())
			}
		}
	}
	return nil
}

func (c completeness) checkStruct(v reflect.Value, s *shape) *pathError {
	for _, f := range s.excluded {
		if c.allExported && !isBlank(v.Field(f.index)) {
			return problemf("loses the field %s of %v, which has the tag `json:\"-\"`; use a type that includes the field, "+
				"or clear it", f.name, v.Type())
		}
	}
	for _, m := range s.shadowed {
		if value, err := v.FieldByIndexErr(m.index); err == nil && !isBlank(value) && !isWrittenByRival(v, s, m.name, value) {
			return problemf("the field would be lost, because another field of %v has the same JSON name; "+
				"rename one of them", v.Type()).under(".%s", m.name)
		}
	}
	for _, f := range s.fields {
		if !f.hidden {
			if err := c.check(v.Field(f.index)); err != nil {
				return err.under(".%s", f.name)
			}
		} else if !isBlank(v.Field(f.index)) {
			if c.neverRead {
				return problemf("a replay cannot compare an unexported field; export it, give %v a method MarshalJSON, "+
					"or tag the field `json:\"-\"` to pass it without a comparison", v.Type()).under(".%s", f.name)
			}
			return problemf("an unexported field would be lost; export it, or tag it `json:\"-\"`").under(".%s", f.name)
		}
	}
	return nil
}

// isWrittenByRival reports whether the field that hides another has the same value, such as a repeated id.
func isWrittenByRival(v reflect.Value, s *shape, name string, hidden reflect.Value) bool {
	return slices.ContainsFunc(s.members, func(m member) bool {
		rival, err := v.FieldByIndexErr(m.index)
		return m.name == name && err == nil && rival.CanInterface() && hidden.CanInterface() &&
			reflect.DeepEqual(hidden.Interface(), rival.Interface())
	})
}

func isBlank(v reflect.Value) bool {
	return v.IsZero() || (v.Kind() == reflect.Map || v.Kind() == reflect.Slice) && v.Len() == 0
}

// checkCustom trusts a type's own marshalling method, but not one that it inherits from an embedded field.
func (c completeness) checkCustom(v reflect.Value, s *shape) *pathError {
	if !v.CanInterface() {
		return nil
	}
	if at, ok := reflect.TypeAssert[time.Time](v); ok {
		if _, offset := at.Zone(); offset%60 != 0 {
			return problemf("the time's offset from UTC has seconds, which RFC 3339 cannot express; call its method UTC")
		}
	}
	if number, ok := reflect.TypeAssert[big.Float](v); ok && c.exactTypes && number.Sign() != 0 && number.Prec() != parsedPrecision {
		return &pathError{cause: errPrecision}
	}
	return c.checkInherited(v, v, s)
}

// checkInherited checks v, which is the struct whole or an unexported struct that it embeds.
func (c completeness) checkInherited(whole, v reflect.Value, s *shape) *pathError {
	for i := 0; s.borrowed && i < len(s.fields); i++ {
		declared, source := v.Type().Field(s.fields[i].index), v.Field(s.fields[i].index)
		if !declared.Anonymous || !hasMarshaler(indirect(declared.Type)) {
			continue
		}
		for _, f := range s.fields {
			if f != s.fields[i] && !isBlank(v.Field(f.index)) && isWrittenAs(whole, source) {
				return problemf("the field would be lost, because %v inherits the marshalling method of its embedded %v; "+
					"give the embedded field a name", v.Type(), declared.Type).under(".%s", f.name)
			}
		}
		err := c.check(source)
		if inner := reflect.Indirect(source); !source.CanInterface() && inner.IsValid() {
			err = c.checkInherited(whole, inner, shapeOf(inner.Type()))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// isWrittenAs reports whether the encoding of the struct v depends only on its embedded field alone.
func isWrittenAs(v, alone reflect.Value) (same bool) {
	defer func() { _ = recover() }() // the struct's own method may depend on a cleared field
	if !alone.CanInterface() {       // reflection cannot pass on an unexported field, so the others are cleared instead
		alone = reflect.New(v.Type()).Elem()
		alone.Set(v)
		for _, value := range alone.Fields() {
			if value.CanSet() {
				value.SetZero()
			}
		}
	}
	whole, errWhole := json.Marshal(v.Interface(), options)
	part, errPart := json.Marshal(alone.Interface(), options)
	return errWhole == nil && errPart == nil && bytes.Equal(whole, part)
}

func losesType(t reflect.Type) bool {
	s := shapeOf(t)
	return t == reflect.TypeFor[[]byte]() || t == reflect.TypeFor[time.Duration]() || s.custom && !s.ordered && t != reflect.TypeFor[jsontext.Value]()
}
