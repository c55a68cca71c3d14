package exactjson

import (
	"bytes"
	"encoding"
	stdjson "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
)

// The library accepts all the structs that encoding/json accepts only together with that package's errors, which often
// lack a path. After a failure, the functions in this file therefore repeat the work to find the path.
var withPaths = stdjson.ReportErrorsWithLegacySemantics(false)

// pathError is a problem with one part of a value.
type pathError struct {
	path, problem string
	cause         error
}

func (e *pathError) Error() string { return e.path + ": " + e.problem }

func (e *pathError) Unwrap() error { return e.cause }

func problemf(format string, args ...any) *pathError {
	return &pathError{problem: fmt.Sprintf(format, args...)}
}

// under prepends a step to the path. Paths are built only after a failure, while the recursion unwinds.
func (e *pathError) under(format string, step any) *pathError {
	e.path = fmt.Sprintf(format, step) + e.path
	return e
}

func explainMarshal(root string, value any, failure error) error {
	if _, err := json.Marshal(value, options, withPaths); err != nil && !isAboutDeclaration(err) {
		return explain(root, err)
	}
	enc := jsontext.NewEncoder(new(bytes.Buffer), options)
	_ = json.MarshalEncode(enc, value) // it fails again, and stops at the value
	steps := slices.Collect(enc.StackPointer().Tokens())
	if kind, written := enc.StackIndex(enc.StackDepth()); kind == '[' {
		steps = append(steps[:min(len(steps), enc.StackDepth()-1)], fmt.Sprint(written))
	}
	return &pathError{pathOf(root, steps), failure.Error(), failure}
}

// explainUnmarshal decodes data again to find the path at which failure occurred, and returns an error with that path.
func explainUnmarshal(root string, data []byte, target any, opts json.Options, failure error) error {
	targetType := reflect.TypeOf(target)
	if targetType == nil || targetType.Kind() != reflect.Pointer {
		return explain(root, failure)
	}
	fresh := func() any { return reflect.New(targetType.Elem()).Interface() }
	if err := json.Unmarshal(data, fresh(), opts, withPaths); err != nil && !isAboutDeclaration(err) {
		return explain(root, err)
	}
	// The errors of unmarshalling methods have no position, so those types are decoded separately.
	var located error
	locate := json.UnmarshalFromFunc(func(dec *jsontext.Decoder, value any) error {
		if !hasUnmarshaler(value) || located != nil {
			return errors.ErrUnsupported
		}
		part, err := dec.ReadValue()
		if err == nil && json.Unmarshal(part, value, opts) != nil {
			located = unmarshal(pathOf(root, slices.Collect(dec.StackPointer().Tokens())), part, value, opts)
		}
		return err
	})
	if !hasUnmarshaler(target) {
		_ = json.Unmarshal(data, fresh(), opts, json.WithUnmarshalers(json.JoinUnmarshalers(locate, unmarshalers)))
	}
	if mismatch, ok := errors.AsType[*stdjson.UnmarshalTypeError](failure); ok && mismatch.Field != "" && located == nil {
		return &pathError{pathOf(root, strings.Split(mismatch.Field, ".")), doesNotFit(mismatch.Type), failure}
	}
	if located != nil {
		return located
	}
	return explain(root, failure)
}

func hasUnmarshaler(pointer any) bool {
	switch pointer.(type) {
	case json.Unmarshaler, json.UnmarshalerFrom, encoding.TextUnmarshaler, *time.Duration:
		return true
	}
	return false
}

// isAboutDeclaration reports whether the library objects to a struct that encoding/json accepts, and not to a value.
func isAboutDeclaration(err error) bool {
	semantic, ok := errors.AsType[*json.SemanticError](err)
	if !ok || semantic.Err == nil {
		return false
	}
	return slices.ContainsFunc([]string{"Go struct", "`string` tag", "ambiguous"}, func(text string) bool {
		return strings.Contains(semantic.Err.Error(), text)
	})
}

func explain(root string, err error) error {
	var pointer jsontext.Pointer
	problem := err.Error()
	if semantic, ok := errors.AsType[*json.SemanticError](err); ok {
		pointer = semantic.JSONPointer
		problem = doesNotFit(semantic.GoType)
		if errors.Is(err, json.ErrUnknownName) {
			problem = "this code does not declare the field"
		} else if semantic.Err != nil {
			problem = fmt.Sprintf("%v (Go type %v)", semantic.Err, semantic.GoType)
		}
	} else if syntactic, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		pointer, problem = syntactic.JSONPointer, fmt.Sprint(syntactic.Err)
	}
	return &pathError{pathOf(root, slices.Collect(pointer.Tokens())), problem, err}
}

func doesNotFit(t reflect.Type) string {
	return fmt.Sprintf("the value does not fit the Go type %v", t)
}

func pathOf(root string, steps []string) string {
	for _, step := range steps {
		if _, err := strconv.Atoi(step); err == nil {
			root += "[" + step + "]"
		} else {
			root += "." + step
		}
	}
	return root
}
