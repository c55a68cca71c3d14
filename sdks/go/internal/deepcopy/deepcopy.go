// Package deepcopy copies values without encoding them, so that nil slices, locations and the types in interfaces stay.
package deepcopy

import (
	"reflect"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/runtime/protoimpl"
)

// Of returns a copy of value. The copy shares the keys of maps, the fields with the tag `json:"-"`, pointers to errors,
// and the structs that have an unexported pointer, whose identity may matter.
func Of[T any](value T) T {
	copies{}.detach(reflect.ValueOf(&value).Elem())
	return value
}

type reference struct {
	address uintptr
	of      reflect.Type
}

// copies has the copy of each pointer and map, which keeps aliases and ends cycles.
type copies map[reference]reflect.Value

// detach replaces the references in an addressable value with references to copies.
func (c copies) detach(v reflect.Value) {
	isError := v.Kind() == reflect.Pointer && v.Type().Implements(reflect.TypeFor[error]()) // errors.Is compares addresses
	if v.IsZero() || isError || isOpaque(reflect.Indirect(v)) {
		return
	}
	switch v.Kind() {
	case reflect.Pointer, reflect.Map:
		v.Set(c.follow(v))
	case reflect.Interface:
		v.Set(c.copy(v.Elem()))
	case reflect.Slice:
		v.Set(reflect.AppendSlice(reflect.MakeSlice(v.Type(), 0, v.Len()), v))
		fallthrough
	case reflect.Array:
		for i := 0; i < v.Len() && v.Type().Elem().Kind() != reflect.Uint8; i++ {
			c.detach(v.Index(i))
		}
	case reflect.Struct:
		for declared, field := range v.Fields() {
			if declared.Tag.Get("json") != "-" && !isPrivatePointer(declared) && declared.Type != messageState {
				c.detach(reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Elem())
			}
		}
	}
}

func (c copies) copy(v reflect.Value) reflect.Value {
	copied := reflect.New(v.Type()).Elem()
	copied.Set(v)
	c.detach(copied)
	return copied
}

func (c copies) follow(v reflect.Value) reflect.Value {
	at := reference{v.Pointer(), v.Type()}
	switch message, hasMethods := v.Interface().(proto.Message); {
	case c[at].IsValid():
	case v.Kind() == reflect.Map:
		c[at] = reflect.MakeMapWithSize(v.Type(), v.Len())
		for key, value := range v.Seq2() {
			c[at].SetMapIndex(key, c.copy(value))
		}
	case hasMethods && isMessage(v.Type().Elem()):
		c[at] = reflect.ValueOf(proto.Clone(message))
	default:
		c[at] = reflect.New(v.Type().Elem())
		c[at].Elem().Set(v.Elem())
		c.detach(c[at].Elem())
	}
	return c[at]
}

var messageState = reflect.TypeFor[protoimpl.MessageState]()

// isMessage is false for a struct that only embeds a message.
func isMessage(t reflect.Type) bool {
	return t.Kind() == reflect.Struct && t.NumField() > 0 && t.Field(0).Type == messageState
}

func isPrivatePointer(f reflect.StructField) bool {
	return !f.IsExported() && !f.Anonymous && (f.Type.Kind() == reflect.Pointer || f.Type.Kind() == reflect.Interface)
}

// isOpaque also looks into unexported structs, because a copy of a list.List would not own its elements.
func isOpaque(v reflect.Value) bool {
	if v.Kind() != reflect.Struct || v.Type() == reflect.TypeFor[time.Time]() || isMessage(v.Type()) {
		return false
	}
	for declared, field := range v.Fields() {
		if declared.Tag.Get("json") != "-" && !declared.IsExported() && (isPrivatePointer(declared) && !field.IsNil() || isOpaque(field)) {
			return true
		}
	}
	return false
}
