// Package errorchain stores an error with the errors that it wraps, so that errors.Is and errors.As find them in
// another process. It needs no list of types, because the caller of those functions supplies the type.
package errorchain

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"callboard.invalid/callboard/internal/exactjson"
)

const (
	chainBytesMax = 16 << 10
	textBytesMax  = 1 << 10
	linksMax      = 32
)

// link is one error of a chain.
type link struct {
	Type   string                     `json:"goType"`
	Text   string                     `json:"text"`
	Fields map[string]json.RawMessage `json:"fields,omitempty"`
	Causes map[string]link            `json:"causes,omitempty"` // the types and texts of the fields that are errors
}

func identify(err error) link {
	text := fmt.Sprint(err) // survives the method of a nil pointer
	return link{Type: typeName(reflect.TypeOf(err)), Text: strings.ToValidUTF8(text[:min(len(text), textBytesMax)], "")}
}

func (l link) matches(other link) bool { return l.Type == other.Type && l.Text == other.Text }

func typeName(t reflect.Type) string {
	if t.Kind() == reflect.Pointer {
		return "*" + typeName(t.Elem())
	}
	return t.PkgPath() + "." + t.Name()
}

// fieldsOf returns the settable fields of an addressable error, including the unexported ones, which most errors have.
// An error that is not a struct is its own only field.
func fieldsOf(v reflect.Value) map[string]reflect.Value {
	fields := map[string]reflect.Value{}
	if v = reflect.Indirect(v); v.Kind() == reflect.Struct {
		for declared, field := range v.Fields() {
			if declared.Tag.Get("json") != "-" {
				fields[declared.Name] = reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Elem()
			}
		}
	} else if v.IsValid() {
		fields[""] = v
	}
	return fields
}

// Encode describes the errors in err's tree, except those of the type Outer. It omits the fields that JSON cannot hold,
// and the errors that exceed the size limit.
func Encode[Outer error](err error) string {
	var encoded []string
	size := len("[]")
	for _, l := range collect[Outer](err) {
		if data, err := json.Marshal(l); err == nil && size+len(data) < chainBytesMax {
			encoded = append(encoded, string(data))
			size += len(data) + len(",")
		}
	}
	if len(encoded) == 0 {
		return ""
	}
	return "[" + strings.Join(encoded, ",") + "]"
}

func collect[Outer error](root error) (links []link) {
	defer func() { _ = recover() }() // Unwrap of a nil pointer, or a marshalling method, ends the chain
	for stack := []error{root}; len(stack) > 0 && len(links) < linksMax; {
		err := stack[0]
		stack = stack[1:]
		switch err := err.(type) {
		case nil, Outer:
		case *chain:
			links = append(links, err.links...)
		default:
			links = append(links, describe(err))
		}
		switch err := err.(type) {
		case interface{ Unwrap() error }:
			stack = slices.Insert(stack, 0, err.Unwrap())
		case interface{ Unwrap() []error }:
			stack = slices.Concat(err.Unwrap(), stack)
		}
	}
	return links
}

func describe(err error) link {
	l := identify(err)
	if strings.HasPrefix(l.Type, "*errors.") || strings.HasPrefix(l.Type, "*fmt.") {
		return l // errors.As cannot ask for these types
	}
	l.Fields, l.Causes = map[string]json.RawMessage{}, map[string]link{}
	value := reflect.New(reflect.TypeOf(err)).Elem()
	value.Set(reflect.ValueOf(err))
	for name, field := range fieldsOf(value) {
		if field.IsZero() {
			continue
		}
		if cause, isError := field.Interface().(error); isError && name != "" {
			l.Causes[name] = identify(cause)
		}
		if data, err := exactjson.MarshalWithMessages(name, field.Interface()); err == nil {
			l.Fields[name] = data
		}
	}
	return l
}

type chain struct {
	links    []link
	outer    error
	restored func(error)
}

// Decode returns the cause for outer, or nil if the text is not from Encode. Each error that errors.As constructs is
// passed to restored.
func Decode(text string, outer error, restored func(error)) error {
	c := &chain{outer: outer, restored: restored}
	if json.Unmarshal([]byte(text), &c.links) != nil || len(c.links) == 0 || c.links[0].Type == "" {
		return nil
	}
	return c
}

func (c *chain) Error() string { return c.links[0].Text }

// Is compares types and texts, because a sentinel has another address in each process.
func (c *chain) Is(target error) bool { return slices.ContainsFunc(c.links, identify(target).matches) }

// As constructs an error of the target's type.
func (c *chain) As(target any) bool {
	result := reflect.ValueOf(target).Elem()
	at := slices.IndexFunc(c.links, func(l link) bool { return l.Type == typeName(result.Type()) })
	if at < 0 || result.Kind() == reflect.Interface {
		return false
	}
	if result.SetZero(); result.Kind() == reflect.Pointer {
		result.Set(reflect.New(result.Type().Elem()))
	}
	for name, field := range fieldsOf(result) {
		if cause, isError := c.links[at].Causes[name]; isError && c.setCause(field, cause, c.links[at+1:]) {
			continue
		}
		if data := c.links[at].Fields[name]; data != nil {
			_ = exactjson.UnmarshalWithMessages(name, data, field.Addr().Interface()) // a field whose type has changed stays zero
		}
	}
	c.restored(result.Interface().(error))
	return true
}

func (c *chain) setCause(field reflect.Value, cause link, later []link) bool {
	inner := &chain{[]link{cause}, c.outer, c.restored}
	at := slices.IndexFunc(later, cause.matches)
	if at >= 0 {
		inner.links = later[at:]
	}
	value := reflect.ValueOf(inner)
	if cause.Type == typeName(reflect.TypeOf(c.outer)) {
		value = reflect.ValueOf(c.outer)
	}
	if value.Type().AssignableTo(field.Type()) {
		field.Set(value)
		return true
	}
	return at >= 0 && inner.As(field.Addr().Interface())
}
