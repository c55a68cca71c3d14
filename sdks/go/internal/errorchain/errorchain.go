// Package errorchain stores an error with the errors that it wraps, so that errors.Is and errors.As find them in
// another process. It needs no list of types, because the caller of those functions supplies the type. It stores the
// answers of the methods that the standard library and gRPC call.
package errorchain

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

const textBytesMax = 1 << 10

// sentinels are the targets for which the answer of an error's method Is is stored.
var sentinels = []error{
	context.Canceled, context.DeadlineExceeded, errors.ErrUnsupported, io.EOF, io.ErrUnexpectedEOF, net.ErrClosed,
	fs.ErrClosed, fs.ErrExist, fs.ErrInvalid, fs.ErrNotExist, fs.ErrPermission, os.ErrDeadlineExceeded,
	strconv.ErrRange, strconv.ErrSyntax,
}

// link is one error of a tree. It refers to other links by their index, which is absent for nil.
type link struct {
	Type    string   `json:"goType"`
	Text    string   `json:"text"`
	IsOuter bool     `json:"outer,omitempty"` // the operation's error has its content
	Wraps   []int    `json:"wraps,omitempty"`
	Methods []string `json:"methods,omitempty"`

	Zero       []string                   `json:"zero,omitempty"` // the fields without a value
	Fields     map[string]json.RawMessage `json:"fields,omitempty"`
	Causes     map[string][]int           `json:"causes,omitempty"`  // the fields that are errors or slices of errors
	Changed    []string                   `json:"changed,omitempty"` // the fields that have lost data or types
	Incomplete bool                       `json:"incomplete,omitempty"`

	Matches   []string `json:"matches,omitempty"` // the texts of sentinels
	Timeout   bool     `json:"timeout,omitempty"`
	Temporary bool     `json:"temporary,omitempty"`
	Status    []byte   `json:"status,omitempty"` // a google.rpc.Status
}

const absent = -1

func textOf(err error) string {
	text := redactText(fmt.Sprint(err)) // survives the method of a nil pointer
	return strings.ToValidUTF8(text[:min(len(text), textBytesMax)], "")
}

// describes compares types and texts, because a sentinel has another address in each process.
func (l link) describes(err error) bool {
	return l.Type == typeName(reflect.TypeOf(err)) && l.Text == textOf(err)
}

func (l link) isFrom(packages ...string) bool {
	return slices.Contains(packages, strings.TrimPrefix(l.Type[:max(0, strings.LastIndexByte(l.Type, '.'))], "*"))
}

func typeName(t reflect.Type) string {
	if t.Kind() == reflect.Pointer {
		return "*" + typeName(t.Elem())
	}
	return t.PkgPath() + "." + t.Name()
}

func unwrap(err error) []error {
	switch err := err.(type) {
	case interface{ Unwrap() error }:
		return []error{err.Unwrap()}
	case interface{ Unwrap() []error }:
		return err.Unwrap()
	}
	return nil
}

// Contains is like errors.Is, but also finds an error that is not comparable, and calls no method Is.
func Contains(err, part error) bool {
	return reflect.DeepEqual(err, part) || slices.ContainsFunc(unwrap(err), func(inner error) bool { return Contains(inner, part) })
}
